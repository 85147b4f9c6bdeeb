//! The pages that must be of use while no node answers.
use super::Local;

#[tokio::test]
async fn the_overview_says_that_no_node_answers() {
    let mut browser = Local::new(1).signed_in().await;
    let page = browser.get("/overview").await;
    page.assert_is(200, "Failure: cluster");
    page.assert_is(200, "no control-plane node answered");
}

#[tokio::test]
async fn the_editor_keeps_the_text() {
    let mut browser = Local::new(1).signed_in().await;
    let form = format!("{}&revision=1&text=one%0D%0Atwo", browser.csrf().await);
    let page = browser.post("/policy/edit", &form).await;
    page.assert_is(503, "\none\ntwo</textarea>");
}
