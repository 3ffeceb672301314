//! Redirects an HTTP request to the clean form of its path, as Go's `http.ServeMux` does in etcd.
//! Clients need this if the address of their cluster ends in a slash, because the paths that they
//! append then begin with two.

use std::fmt::Write as _;

use http::header::{CONTENT_TYPE, LOCATION};
use http::{Method, Request, Response, StatusCode};

/// Returns the redirect for a request whose path is not clean, and otherwise `None`. `directories`
/// lists paths without their final slash; a request for one of them is redirected to the path with
/// that slash.
pub fn redirect_to_clean_path<B>(
    request: &Request<B>,
    directories: &[&str],
) -> Option<Response<String>> {
    let path = request.uri().path();
    let is_directory = |path: &str| directories.contains(&path);
    // A path that is clean is redirected only if it names a directory without its slash.
    let mut target = clean(path).or_else(|| is_directory(path).then(|| path.to_owned()))?;
    if is_directory(&target) {
        target.push('/');
    }
    if let Some(query) = request.uri().query() {
        let _ = write!(target, "?{query}");
    }

    let response = Response::builder().status(StatusCode::TEMPORARY_REDIRECT);
    let response = response.header(LOCATION, &target);
    let response = match *request.method() {
        Method::GET | Method::HEAD => {
            let link = format!(
                "<a href=\"{}\">Temporary Redirect</a>.\n\n",
                escape(&target)
            );
            response
                .header(CONTENT_TYPE, "text/html; charset=utf-8")
                .body(link)
        }
        _ => response.body(String::new()),
    };
    response.ok()
}

/// Returns the path without empty, `.` and `..` elements, or `None` if it is already clean.
fn clean(path: &str) -> Option<String> {
    if !path.contains("//") && !path.contains("/.") {
        return None;
    }

    let mut elements = Vec::new();
    for element in path.split('/') {
        match element {
            "" | "." => {}
            ".." => drop(elements.pop()),
            _ => elements.push(element),
        }
    }

    let mut clean = format!("/{}", elements.join("/"));
    if path.ends_with('/') && !elements.is_empty() {
        clean.push('/');
    }
    (clean != path).then_some(clean)
}

/// Escapes a text for HTML.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&#34;")
        .replace('\'', "&#39;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(path: &str) -> Option<String> {
        let request = Request::builder().uri(path).body(()).expect("a request");
        let response = redirect_to_clean_path(&request, &["/v3", "/debug/pprof"])?;
        let location = response.headers()[LOCATION].to_str().expect("text");
        Some(location.to_owned())
    }

    #[test]
    fn unclean_paths_are_redirected() {
        for (path, expected) in [
            ("//version", "/version"),
            ("//v3//kv/range", "/v3/kv/range"),
            (
                "/./a/../health/?serializable=true",
                "/health/?serializable=true",
            ),
            ("/..", "/"),
            ("//", "/"),
            ("//v3", "/v3/"),
            ("/v3", "/v3/"),
            ("/debug/pprof?debug=1", "/debug/pprof/?debug=1"),
        ] {
            assert_eq!(location(path).as_deref(), Some(expected), "{path}");
        }
    }

    #[test]
    fn clean_paths_are_served() {
        for path in [
            "/",
            "/version",
            "/v3/",
            "/.well-known",
            "/a..b/",
            "/health?a=//",
        ] {
            assert_eq!(location(path), None, "{path}");
        }
    }
}
