//! Builds responses, and chooses the status for the error of a command.

use super::client::CallError;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{self, HeaderValue};
use hyper::{Response, StatusCode};
use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};

const LOG_IN: &str = "Log in with the name and the password of a holdfast user. With requirepass, the name is default.";
const NO_REPLY: &str = "The server sent no complete reply. It may be stopping, or changing its leader.";

pub(super) type HttpResponse = Response<Full<Bytes>>;

/// A response of one line.
pub(super) fn plain(status: StatusCode, text: impl Into<String>) -> HttpResponse {
    typed(status, "text/plain; charset=utf-8", text.into() + "\n")
}

pub(super) fn typed(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

impl From<CallError> for HttpResponse {
    fn from(error: CallError) -> Self {
        let text = match error {
            CallError::Refused(text) => text,
            CallError::Closed(error) => {
                let has_closed = matches!(error.kind(), UnexpectedEof | BrokenPipe | ConnectionReset);
                let text = if has_closed { NO_REPLY.to_owned() } else { error.to_string() };
                return plain(StatusCode::SERVICE_UNAVAILABLE, text);
            }
        };
        match text.split(' ').next() {
            Some(code @ ("NOAUTH" | "WRONGPASS")) => {
                // The error of a missing login explains HELLO, which an HTTP client cannot send.
                let text = if code == "NOAUTH" { LOG_IN } else { &text };
                let mut response = plain(StatusCode::UNAUTHORIZED, text);
                let ask = HeaderValue::from_static("Basic realm=\"holdfast\", charset=\"UTF-8\"");
                response.headers_mut().insert(header::WWW_AUTHENTICATE, ask);
                response
            }
            Some("NOPERM") => plain(StatusCode::FORBIDDEN, text),
            Some("NOTHELD" | "UNKNOWNHOLD") => plain(StatusCode::CONFLICT, text),
            Some("BUSY" | "CLUSTERDOWN" | "LOADING" | "MISCONF" | "READONLY") => {
                plain(StatusCode::SERVICE_UNAVAILABLE, text)
            }
            _ => plain(StatusCode::BAD_REQUEST, text),
        }
    }
}
