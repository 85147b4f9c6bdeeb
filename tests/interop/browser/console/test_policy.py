"""Changing the policy, and taking a change back."""

from harness import mail, wait


def test_a_mistaken_policy_is_applied_and_rolled_back(cluster, console, admin):
    def reply_to_partner():
        sender, recipient = "ann@university.example", "research@clinic.example"
        with cluster.smtp("MX") as client:
            return mail.send(client, sender, recipient, mail.message(sender, recipient, "Study").as_bytes())

    revision = cluster.json("cluster", "status")["policyRevision"]
    admin.open(f"{console.url}/policy")
    admin.press("Add documents")
    admin.fill("text", "kind: Access\nname: mistake\nrules: [{name: all, from: '@university.example', then: reject}]")
    admin.press("Dry run")
    assert "Access/mistake" in admin.text()
    admin.review("console-policy-dry-run")
    assert cluster.json("cluster", "status")["policyRevision"] == revision
    admin.press("Apply")
    wait.until("the relay to refuse the partner", lambda: reply_to_partner() == 550)

    admin.press(f"Roll back to revision {revision}")
    assert admin.text("h1") == f"Roll back to revision {revision}?" and "Access/mistake" in admin.text()
    admin.review("console-policy-rollback")
    admin.press("Roll back")
    newest = admin.texts("tbody tr")[0]
    assert f"Revision {revision + 2}" in newest and "ada@clinic.example" in newest
    assert "mistake" not in cluster.sealane("policy", "get").stdout
    wait.until("the relay to accept the partner again", lambda: reply_to_partner() == 250)
