//! Disables transparent huge pages for the process, before `main` starts.
//!
//! With the kernel's setting `transparent_hugepage=always`, the first byte that is used of each
//! arena of the allocator, and of many stacks, costs a whole page of 2 MiB. To form such pages, the
//! kernel also maps the unused memory again that the allocator has returned to it.

use std::io;

/// Makes the loader call `disable` when the process starts. The constructors of shared libraries
/// allocate memory before `main`, and only the functions in `.preinit_array` run earlier.
#[allow(unsafe_code, reason = "the function needs no initialized library")]
#[unsafe(link_section = ".preinit_array")]
#[used]
static DISABLE_AT_START: extern "C" fn() = disable;

extern "C" fn disable() {
    // A sandbox may refuse the call. The process then only needs more memory.
    let _ = set_disabled(true);
}

/// Lets the kernel's setting decide again whether this process gets transparent huge pages.
///
/// # Errors
/// Fails if the kernel rejects the change.
pub fn allow_huge_pages() -> io::Result<()> {
    set_disabled(false)
}

#[allow(unsafe_code, reason = "a system call")]
fn set_disabled(is_disabled: bool) -> io::Result<()> {
    let value: libc::c_ulong = is_disabled.into();
    let unused: libc::c_ulong = 0;
    // SAFETY: this operation takes only numbers, and accesses no memory.
    match unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, value, unused, unused, unused) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
