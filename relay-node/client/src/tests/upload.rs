//! Tests of uploading a body in chunks.
use super::*;
use crate::UploadError;
use sealane_types::CHUNK_SIZE;

#[tokio::test]
async fn pieces_are_acknowledged_one_by_one_and_sent_again() {
    let first = FakeNode::start(1).await;
    let second = FakeNode::start(2).await;
    first.lead(&[(1, 1)]);
    let client = client(&[&first, &second]).await;
    let id = fresh(shard(1));
    let mut upload = client.begin_upload(id, TraceContext::default());
    let push = async {
        for _ in 0..3 {
            upload.push(Bytes::from_static(b"piece"), (), deadline(TIMEOUT)).await.unwrap();
        }
        upload.finish(Bytes::new()).await.unwrap()
    };
    let serve = async {
        assert_eq!(first.receive().await, Received::Chunk(id, 0));
        first.answer(id, Kind::ChunkDurable, 0);
        let mut seen = [first.receive().await, first.receive().await];
        seen.sort();
        assert_eq!(seen, [Received::Chunk(id, 1), Received::Chunk(id, 2)]);
        first.break_streams();
        second.lead(&[(1, 2)]);
        for _ in 0..2 {
            match second.receive().await {
                Received::Chunk(_, seq) => second.answer(id, Kind::ChunkDurable, seq),
                other => panic!("{other:?}"),
            }
        }
    };
    let (content, ()) = tokio::join!(push, serve);
    assert!(matches!(content, Content::Pieces { ahead: 3, .. }));
    let mut other = client.begin_upload(fresh(shard(7)), TraceContext::default());
    let refused = other.push(Bytes::from_static(b"piece"), (), deadline(TIMEOUT)).await;
    assert!(matches!(refused, Err(UploadError::NotProposed(_))), "{refused:?}");
}

#[tokio::test]
async fn the_last_pieces_travel_with_the_envelope_unless_the_leader_is_older() {
    for (pieces, ahead) in [(2, 0), (3, 2)] {
        let newer = FakeNode::start(1).await;
        let older = FakeNode::start_older(2).await;
        newer.lead(&[(1, 1)]);
        let client = client(&[&newer, &older]).await;
        let id = fresh(shard(1));
        let submit = async {
            let body = vec![0; pieces as usize * CHUNK_SIZE].into();
            let content = client.upload(id, body, deadline(TIMEOUT)).await.unwrap();
            let submission = Submission { content, ..submission(id) };
            client.submit(submission, deadline(TIMEOUT)).await
        };
        let store = async |node: &FakeNode, numbers| {
            for seq in numbers {
                assert_eq!(node.receive().await, Received::Chunk(id, seq));
                node.answer(id, Kind::ChunkDurable, seq);
            }
        };
        let serve = async {
            store(&newer, 0..ahead).await;
            let last = (pieces - ahead) as usize;
            assert_eq!(newer.receive().await, Received::Pieces(id, pieces, last));
            newer.break_streams();
            older.lead(&[(1, 2)]);
            store(&older, ahead..pieces).await;
            assert_eq!(older.receive().await, Received::Pieces(id, pieces, 0));
            older.answer(id, Kind::Durable, 0);
        };
        let (outcome, ()) = tokio::join!(submit, serve);
        assert_eq!(outcome.unwrap().id(), id);
    }
}

#[tokio::test]
async fn a_body_that_is_given_up_is_withdrawn_and_a_complete_one_never() {
    let node = FakeNode::start(1).await;
    node.lead(&[(1, 1)]);
    let client = client(&[&node]).await;
    let piece = Bytes::from_static(b"piece");
    for (answer, complete, withdrawn) in [
        (Kind::ChunkDurable, false, true),
        (Kind::ChunkDurable, true, false),
        // Nothing was proposed, so no Abort is needed.
        (Kind::StorageFull, false, false),
    ] {
        let id = fresh(shard(1));
        let mut upload = client.begin_upload(id, TraceContext::default());
        let serve = async {
            assert_eq!(node.receive().await, Received::Chunk(id, 0));
            node.answer(id, answer, 0);
        };
        let push = upload.push(piece.clone(), (), deadline(TIMEOUT));
        let (pushed, ()) = tokio::join!(push, serve);
        assert_eq!(pushed.is_ok(), answer == Kind::ChunkDurable);
        if complete {
            upload.finish(Bytes::new()).await.unwrap();
        }
        drop(upload);
        // An unexpected Abort would be the node's next frame, and fail the next assertion.
        if withdrawn {
            assert_eq!(abort(&node).await, id);
        }
    }
    // The relay drops the upload while a chunk is in flight.
    let id = fresh(shard(1));
    let mut upload = client.begin_upload(id, TraceContext::default());
    tokio::select! {
        pushed = upload.push(piece, (), deadline(TIMEOUT)) => panic!("{pushed:?}"),
        received = node.receive() => assert_eq!(received, Received::Chunk(id, 0)),
    }
    drop(upload);
    assert_eq!(abort(&node).await, id);
}
