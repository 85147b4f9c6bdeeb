"""Signing in with OpenID Connect, and with a one-time link."""

from harness import hostile


def test_a_shared_link_leads_through_the_provider_to_its_page(console, browser, ids):
    path = f"/messages/{ids['delivered']}"
    console.sign_in(browser, "ada", path)
    assert browser.driver.current_url == console.url + path
    assert "ada@clinic.example" in browser.text(".account")
    (cookie,) = browser.driver.get_cookies()
    assert cookie["secure"] and cookie["httpOnly"]

    browser.press("Sign out")
    assert browser.text("h1") == "You have signed out"
    browser.review("console-signed-out")
    browser.devtools("Network.clearBrowserCookies")
    browser.driver.add_cookie({name: cookie[name] for name in ("name", "value", "secure", "path")})
    browser.open(console.url + path)
    assert browser.driver.current_url.startswith(console.issuer), "the old cookie must open nothing"


def test_a_person_without_a_role_is_shown_their_groups_and_no_mail(console, browser):
    console.sign_in(browser, "guest", "/messages")
    assert (browser.status(), browser.text("h1")) == (403, "You have no role in this console")
    assert "staff" in browser.text() and hostile.trace("group") in browser.text()
    browser.review("console-no-role")
    browser.open(f"{console.url}/messages")
    assert browser.status() == 403


def test_the_link_of_the_local_console_works_once(cluster, browser):
    link = cluster.dev("console").stdout.strip()
    browser.open(link)
    assert browser.text("h1") == "Overview"
    browser.reset()
    browser.open(link)
    assert browser.text("h1") == "This link has been used, or has expired"
    browser.review("console-used-link")
