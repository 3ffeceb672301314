//! Replaces the functions of libc that change files, so that they use the simulated disk.
//!
//! The caller of each function must fulfil the conditions of libc's: files are open, paths end with a zero, and buffers
//! have the given length.

use std::ffi::{CStr, OsStr};
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::{io, slice};

use libc::{
    AT_FDCWD, c_char, c_int, c_long, c_ulong, c_void, mode_t, off64_t, size_t, ssize_t, syscall,
};

use super::is_simulated;
use crate::disk::{self, FileChange};
use crate::trace;

const BLOCK_BYTES: c_ulong = 4_096;
/// The size of each disk: 16 GiB, of which half is free unless the disk is full.
const DISK_BLOCKS: u64 = 4 << 20;

/// Makes a system call. In a simulation, `check` can reject it before, and `record` receives its result if it succeeds.
fn intercept(
    check: fn() -> io::Result<()>,
    call: impl FnOnce() -> c_long,
    record: impl FnOnce(c_long) -> io::Result<()>,
) -> c_long {
    if !is_simulated() {
        return call();
    }
    let recorded = check().and_then(|()| match call() {
        -1 => Err(io::Error::last_os_error()),
        result => record(result).map(|()| result),
    });
    recorded.unwrap_or_else(|error| fail(&error))
}

/// Sets the error of the calling thread, and returns the result of a failed call.
fn fail(error: &io::Error) -> c_long {
    // SAFETY: the address belongs to the calling thread.
    unsafe { *libc::__errno_location() = error.raw_os_error().unwrap_or(libc::EIO) };
    -1
}

/// # Safety
/// `path` must end with a zero, and stay unchanged while the result is used.
unsafe fn to_path<'a>(path: *const c_char) -> &'a Path {
    // SAFETY: as above.
    let path = unsafe { CStr::from_ptr(path) };
    OsStr::from_bytes(path.to_bytes()).as_ref()
}

/// In C, `mode` is optional. Linux passes it in the same register as a fixed argument.
#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    // SAFETY: the caller passes a path.
    let call = || unsafe { syscall(libc::SYS_openat, AT_FDCWD, path, flags, mode) };
    if flags & (libc::O_CREAT | libc::O_TRUNC) == 0 {
        return call() as c_int;
    }
    let record = |file: c_long| {
        // SAFETY: the caller passes a path, and the file was just opened.
        let (path, file) = unsafe { (to_path(path), BorrowedFd::borrow_raw(file as c_int)) };
        let is_directory = false;
        disk::record(FileChange::Created { path, is_directory })?;
        disk::record(FileChange::Resized(file))
    };
    intercept(disk::check_works, call, record) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(path: *const c_char, mode: mode_t) -> c_int {
    // SAFETY: the caller passes a path.
    let call = || unsafe { syscall(libc::SYS_mkdirat, AT_FDCWD, path, mode) };
    let created = FileChange::Created {
        // SAFETY: as above.
        path: unsafe { to_path(path) },
        is_directory: true,
    };
    intercept(disk::check_works, call, |_| disk::record(created)) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    // SAFETY: the caller passes paths.
    let call = || unsafe { syscall(libc::SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0) };
    // SAFETY: as above.
    let (from, to) = unsafe { (to_path(from), to_path(to)) };
    let renamed = FileChange::Renamed { from, to };
    intercept(disk::check_works, call, |_| disk::record(renamed)) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlink(path: *const c_char) -> c_int {
    // SAFETY: the caller passes a path.
    unsafe { unlinkat(AT_FDCWD, path, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlinkat(directory: c_int, path: *const c_char, flags: c_int) -> c_int {
    // SAFETY: the caller passes a path.
    let call = || unsafe { syscall(libc::SYS_unlinkat, directory, path, flags) };
    // SAFETY: the caller passes an open directory, and a path.
    let removed = unsafe { FileChange::Removed(BorrowedFd::borrow_raw(directory), to_path(path)) };
    intercept(disk::check_works, call, |_| disk::record(removed)) as c_int
}

/// Standard error may be a file, which is not on the disk of a member.
#[unsafe(no_mangle)]
unsafe extern "C" fn write(file: c_int, buffer: *const c_void, length: size_t) -> ssize_t {
    // SAFETY: the caller passes a buffer of this length.
    let call = || unsafe { syscall(libc::SYS_write, file, buffer, length) };
    if file <= libc::STDERR_FILENO {
        return call() as ssize_t;
    }
    let record = |count: c_long| {
        // SAFETY: the caller passes an open file.
        let file = unsafe { BorrowedFd::borrow_raw(file) };
        disk::record(FileChange::Written {
            file,
            offset: rustix::fs::tell(file)? - count.cast_unsigned(),
            // SAFETY: at most `length` bytes were written.
            bytes: unsafe { slice::from_raw_parts(buffer.cast(), count as usize) },
        })
    };
    intercept(disk::check_space, call, record) as ssize_t
}

/// Only the log is written at an offset. Its space is allocated before, so this succeeds on a full disk.
#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(
    file: c_int,
    buffer: *const c_void,
    length: size_t,
    offset: off64_t,
) -> ssize_t {
    // SAFETY: the caller passes a buffer of this length.
    let call = || unsafe { syscall(libc::SYS_pwrite64, file, buffer, length, offset) };
    // SAFETY: as above.
    let bytes: &[u8] = unsafe { slice::from_raw_parts(buffer.cast(), length) };
    // SAFETY: the caller passes an open file.
    let file = unsafe { BorrowedFd::borrow_raw(file) };
    let offset = offset.cast_unsigned();
    // Members fill new segments with zeros, which the allocated file contains already.
    let is_unchanged =
        || bytes.starts_with(&[0; 8]) && disk::contains(file, offset, bytes).unwrap_or(false);
    if is_simulated() && disk::check_works().is_ok() && is_unchanged() {
        return length as ssize_t;
    }
    let record = |count: c_long| {
        disk::record(FileChange::Written {
            file,
            offset,
            bytes: &bytes[..count as usize],
        })
    };
    intercept(disk::check_works, call, record) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate64(
    file: c_int,
    mode: c_int,
    offset: off64_t,
    length: off64_t,
) -> c_int {
    // SAFETY: the call reads and writes no memory of this process.
    let call = || unsafe { syscall(libc::SYS_fallocate, file, mode, offset, length) };
    // SAFETY: the caller passes an open file.
    let resized = FileChange::Resized(unsafe { BorrowedFd::borrow_raw(file) });
    intercept(disk::check_space, call, |_| disk::record(resized)) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(file: c_int) -> c_int {
    if !is_simulated() {
        // SAFETY: the call reads and writes no memory of this process.
        return unsafe { syscall(libc::SYS_fsync, file) as c_int };
    }
    // SAFETY: the caller passes an open file.
    let file = unsafe { BorrowedFd::borrow_raw(file) };
    disk::sync(file).map_or_else(|error| fail(&error) as c_int, |()| 0)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(file: c_int) -> c_int {
    // SAFETY: the caller passes an open file.
    unsafe { fsync(file) }
}

/// Only members call this.
#[unsafe(no_mangle)]
unsafe extern "C" fn statvfs64(_: *const c_char, space: *mut libc::statvfs64) -> c_int {
    // SAFETY: the caller passes a pointer to a writable value.
    unsafe { space.write(disk_space()) };
    0
}

/// Only members call this.
#[unsafe(no_mangle)]
unsafe extern "C" fn fstatvfs64(_: c_int, space: *mut libc::statvfs64) -> c_int {
    // SAFETY: the caller passes a pointer to a writable value.
    unsafe { space.write(disk_space()) };
    0
}

fn disk_space() -> libc::statvfs64 {
    // SAFETY: all fields are numbers.
    let mut space: libc::statvfs64 = unsafe { std::mem::zeroed() };
    space.f_bsize = BLOCK_BYTES;
    space.f_frsize = BLOCK_BYTES;
    space.f_blocks = DISK_BLOCKS;
    if !disk::faults(trace::process()).is_full {
        space.f_bfree = DISK_BLOCKS / 2;
        space.f_bavail = DISK_BLOCKS / 2;
    }
    space
}
