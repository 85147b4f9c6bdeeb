//! One HTTP request on a connection of its own, which ends with the answer.
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The answer. Its body is an error if it breaks off, or has more than `most` octets.
///
/// # Errors
/// When there is no answer.
pub async fn ask(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
    most: usize,
) -> Result<Response<Result<Bytes, String>>, hyper::Error> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let answer = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, most).collect().await;
        let body = body.map(|b| b.to_bytes()).map_err(|e| e.to_string());
        Ok(Response::from_parts(head, body))
    };
    // The connection may end before its answer is read.
    tokio::pin!(answer);
    tokio::select! {
        biased;
        answered = &mut answer => answered,
        _ = connection => answer.await,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    async fn answered(said: &'static str, most: usize) -> Option<(u16, Option<String>)> {
        let (near, mut far) = duplex(1024);
        tokio::spawn(async move {
            let mut request = [0; 1024];
            assert_ne!(far.read(&mut request).await.unwrap(), 0);
            far.write_all(said.as_bytes()).await.unwrap();
        });
        let request = Request::get("/").body(Full::default()).unwrap();
        let answer = ask(near, request, most).await.ok()?;
        let body = answer.body().as_ref().ok();
        let body = body.map(|body| String::from_utf8_lossy(body).into_owned());
        Some((answer.status().as_u16(), body))
    }

    #[tokio::test]
    async fn an_answer_has_its_status_whatever_its_body_is() {
        let hello = "HTTP/1.1 201 Created\r\ncontent-length: 5\r\n\r\nhello";
        let body = Some("hello".to_owned());
        assert_eq!(answered(hello, 5).await, Some((201, body)));
        assert_eq!(answered(hello, 4).await, Some((201, None)));
        let broken = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhello";
        assert_eq!(answered(broken, 100).await, Some((200, None)));
        assert_eq!(answered("", 100).await, None);
    }
}
