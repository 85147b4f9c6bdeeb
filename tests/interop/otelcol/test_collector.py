"""A cluster exports traces, metrics and logs to a real OpenTelemetry Collector."""

import contextlib
import json
import os
import re

import pytest
from harness import mail, process, wait
from harness.cluster import cluster as start_cluster

SIGNALS = ["traces", "metrics", "logs"]
# No Collector fits into this limit, so it asks every client to try again later.
NO_MEMORY = {"memory_limiter": {"check_interval": "100ms", "limit_mib": 1}}


def total(address, pattern):
    """Returns the sum of the series at a Prometheus endpoint that begin with a match of `pattern`."""
    text = process.run("curl", "--fail", "--noproxy", "*", f"http://{address}/metrics").stdout
    return sum(float(value) for value in re.findall(rf"^{pattern}.* (\S+)$", text, re.MULTILINE))


class Collector:
    """A Collector that prints what it receives. Its receiver has the default settings."""

    def __init__(self, folder, protocol):
        self.config, self.log = folder / "otelcol.json", folder / "otelcol.log"
        self.protocol = protocol
        self.port, self.metrics_port = process.free_port(), process.free_port()

    def running(self, processors=(), **receiver):
        pipeline = {"receivers": ["otlp"], "processors": list(processors), "exporters": ["debug"]}
        prometheus = {"host": "127.0.0.1", "port": self.metrics_port}
        config = {
            "receivers": {"otlp": {"protocols": {self.protocol: {"endpoint": f"127.0.0.1:{self.port}", **receiver}}}},
            "processors": dict(processors),
            "exporters": {"debug": {"verbosity": "normal", "use_internal_logger": False}},
            "service": {
                "pipelines": dict.fromkeys(SIGNALS, pipeline),
                "telemetry": {"metrics": {"readers": [{"pull": {"exporter": {"prometheus": prometheus}}}]}},
            },
        }
        self.config.write_text(json.dumps(config))
        return process.server([os.environ["SEALANE_OTELCOL"], f"--config={self.config}"], self.port, self.log)

    def has_refused(self, items):
        return total(f"127.0.0.1:{self.metrics_port}", f"otelcol_receiver_refused_{items}") > 0

    def expect(self, helo, count):
        """Waits for the span, the log record and the metric of the relay's message number `count`."""
        for pattern in (
            f"^smtp.receive .*helo={helo}",
            f"^message received .*helo={helo}",
            f"^sealane_relay_enqueue_seconds.* count={count} ",
        ):
            wait.until(pattern, lambda pattern=pattern: re.search(pattern, self.log.read_text(), re.MULTILINE))


@pytest.fixture(params=["grpc", "http/protobuf"])
def collector(request, tmp_path, monkeypatch):
    """A Collector that is not running yet, and the variables that make a cluster export to it."""
    collector = Collector(tmp_path, request.param.removesuffix("/protobuf"))
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{collector.port}")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_PROTOCOL", request.param)
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
    monkeypatch.setenv("OTEL_BLRP_SCHEDULE_DELAY", "100")
    monkeypatch.setenv("OTEL_METRIC_EXPORT_INTERVAL", "1000")
    for signal in SIGNALS:
        monkeypatch.setenv(f"OTEL_{signal.upper()}_EXPORTER", "otlp")
    return collector


def send(cluster, helo):
    with cluster.smtp("SUBMISSION", helo=helo) as client:
        client.send_message(mail.message("demo@client.example", "anna@example.org", "Telemetry"))


def dropped(cluster, signal=""):
    address = cluster.variables()["METRICS_RELAY_NODE_1"]
    return total(address, f'sealane_telemetry_dropped_total{{signal="{signal}')


def test_all_signals_arrive_also_after_a_pause_and_after_an_outage(programs, tmp_path, collector):
    with contextlib.ExitStack() as stack:
        with collector.running():
            cluster = stack.enter_context(start_cluster(programs, tmp_path))
            send(cluster, "healthy.example")
            collector.expect("healthy.example", 1)

        with collector.running(NO_MEMORY):
            wait.until("the memory limiter", lambda: "Refusing data" in collector.log.read_text())
            send(cluster, "paused.example")
            wait.until("refusals", lambda: all(map(collector.has_refused, ["spans", "metric_points", "log_records"])))
        with collector.running():
            collector.expect("paused.example", 2)
            assert dropped(cluster) == 0

        send(cluster, "lost.example")
        wait.until("the last retries", lambda: all(dropped(cluster, signal) for signal in SIGNALS))
        send(cluster, "down.example")
        with collector.running():
            collector.expect("down.example", 4)


def test_all_signals_arrive_compressed_over_mutual_tls(programs, tmp_path, collector, monkeypatch):
    server, server_key = map(str, process.self_signed_certificate(tmp_path / "otelcol", "otelcol"))
    client, client_key = map(str, process.self_signed_certificate(tmp_path / "client", "client"))
    for name, value in {
        "ENDPOINT": f"https://127.0.0.1:{collector.port}",
        "COMPRESSION": "gzip",
        "CERTIFICATE": server,
        "CLIENT_CERTIFICATE": client,
        "CLIENT_KEY": client_key,
    }.items():
        monkeypatch.setenv(f"OTEL_EXPORTER_OTLP_{name}", value)
    tls = {"cert_file": server, "key_file": server_key, "client_ca_file": client}
    with collector.running(tls=tls), start_cluster(programs, tmp_path) as cluster:
        send(cluster, "secure.example")
        collector.expect("secure.example", 1)
