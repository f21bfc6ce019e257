use std::hash::{DefaultHasher, Hash, Hasher};

use actix_web::HttpResponse;
use actix_web::http::header::CACHE_CONTROL;

pub struct Asset {
    pub path: &'static str,
    content_type: &'static str,
    text: &'static str,
}

pub const STYLE: Asset = Asset {
    path: "/assets/page.css",
    content_type: "text/css; charset=utf-8",
    text: include_str!("page.css"),
};
pub const SCRIPT: Asset = Asset {
    path: "/assets/page.js",
    content_type: "text/javascript; charset=utf-8",
    text: include_str!("page.js"),
};
pub const ICON: Asset = Asset {
    path: "/assets/icon.svg",
    content_type: "image/svg+xml",
    text: include_str!("icon.svg"),
};

impl Asset {
    /// The path with a content hash appended, so that browsers refetch a changed file.
    pub fn url(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.text.hash(&mut hasher);
        format!("{}?{:x}", self.path, hasher.finish())
    }

    pub fn response(&self) -> HttpResponse {
        cacheable(self.content_type, self.text)
    }
}

pub fn cacheable(content_type: &'static str, body: &'static str) -> HttpResponse {
    HttpResponse::Ok()
        .content_type(content_type)
        .insert_header((CACHE_CONTROL, "public, max-age=86400"))
        .insert_header(("x-content-type-options", "nosniff"))
        .body(body)
}
