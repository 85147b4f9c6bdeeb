//! The style sheet, the script and the logo, which are compiled into the program.
use axum::{Router, routing::get};
use data_encoding::HEXLOWER;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use sha2::{Digest, Sha256};
use std::sync::LazyLock;

/// The path, media type and content of each file.
const FILES: [(&str, &str, &str); 3] = [
    ("/assets/console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("/assets/console.js", "text/javascript; charset=utf-8", include_str!("../assets/console.js")),
    ("/assets/logo.svg", "image/svg+xml", include_str!("../assets/logo.svg")),
];

/// A hash of the files. Pages add it to their URLs, so that browsers may cache them for good.
pub(crate) static VERSION: LazyLock<String> = LazyLock::new(|| {
    let digest = Sha256::digest(FILES.map(|(_, _, content)| content).concat());
    HEXLOWER.encode(&digest[..6])
});

pub(crate) fn routes() -> Router {
    let mut router = Router::new();
    for (path, media_type, content) in FILES {
        let headers = [(CONTENT_TYPE, media_type), (CACHE_CONTROL, "max-age=31536000, immutable")];
        router = router.route(path, get(move || async move { (headers, content) }));
    }
    router
}
