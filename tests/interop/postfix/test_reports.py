"""The import calls a feature of Postfix TRANSLATED only if a case compares it. These tests start no daemon."""

import pytest
from machine import keys
from machine.site import NAMES, SITES, Site, imported

TRANSLATABLE = SITES.parents[3] / "control-plane/tools/postfix-import/translatable.txt"


def short_name(feature):
    return feature.removeprefix("parameter ").removeprefix("restriction ")


def covered(site):
    return {feature for case in site.cases if case.shows for feature in case.covers}


@pytest.mark.quick
def test_every_translatable_feature_has_a_case():
    lines = TRANSLATABLE.read_text().splitlines()
    translatable = {short_name(line) for line in lines if line and not line.startswith("#")}
    assert translatable == {feature for name in NAMES for feature in covered(Site.load(name))}


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.quick
def test_what_the_cases_of_a_site_cover_is_translated(name, programs, tmp_path):
    site = Site.load(name)
    site.install(tmp_path / "etc")
    keys.issue_certificates(site.hosts, tmp_path / "etc/tls")
    result = imported(programs, tmp_path)
    report = result["report"]
    translated = {
        short_name(feature) for row in report if row["outcome"] == "translated" for feature in row["features"]
    }
    assert sorted(covered(site) - translated) == []
    assert [row["item"] for row in report if row["outcome"] == "notPossible"] == []
    assert result["verdict"]["unservedDomains"] == []
