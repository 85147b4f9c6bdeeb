# First steps
#   make run                      start a cluster on this machine, until Ctrl-C; ARGS=--help shows the options
#   make send                     send a test message through it
#   make console                  print a new link to its web console
#   make test                     run the quick tier of the tests
#   make deb                      build the Debian packages
#   make image                    build the container image and the kubectl plugin, without a Docker engine
#
# The local cluster
#   make run ARGS=--detach        leave it running
#   make status                   say what runs
#   make kill NAME=relay-node-1   kill one process
#   make start NAME=relay-node-1  start it again
#   make stop                     stop all of it, or with NAME one process
#
# Before a commit (CONTRIBUTING.md has the options of this group and the next ones)
#   make fmt                      format the Rust code
#   make lint                     check formatting and lints
#   make check                    the same, with links and unit tests
#   make test TESTS=WORD          run some tests; also TESTS="--test cluster failover", TESTS="-p relay-node --lib WORD"
#   make test-full                run both tiers, as root; KUBERNETES=0 leaves out test-k8s
#   make test-rest                the same without the quick tier
#   make reference                generate docs/reference from the code
#   make manual                   build the manual as a searchable site in target/manual
#   make test-manual              check the links of all Markdown
#
# Tests with other software (TESTS=WORD runs a part)
#   make test-browser             the console and the pick-up pages in Chromium; SCREENSHOTS=FOLDER saves every page
#   make test-clients             boto3, Django and nodemailer against the HTTP API and webhooks
#   make test-postfix             sites in real Postfix and, imported, in Sealane, as root
#   make test-otelcol             export to an OpenTelemetry Collector, which is built once with Go
#   make test-k8s                 the chart and the operator on a real API server
#   make e2e-k8s                  the Kubernetes manual on three real nodes, as root; KEEP=1 keeps a failed cluster,
#                                 IMAGE=NAME:TAG takes an image of the Docker engine
#
# Faults and time
#   make sim SEEDS=200            simulate clusters under faults; SEED=7 replays one with its events
#   make chaos                    faults on real processes, as root; PLAN=mixed, powerloss, damage, space, certified or api;
#                                 MINUTES=10, ROUNDS=20 power losses of each kind, SEED=n, BACKLOG=20000 waiting messages,
#                                 REPLICAS=5, ENCRYPTION=0, LIE=1 for disks that ignore syncs, ARGS="--only FAULT"
#   make soak                     millions of messages with a fault every minute, as root; MESSAGES=1000000 is shorter
#   make fuzz                     run each fuzzer for MINUTES=10; FUZZERS selects of smtp, header, content, reencode, records
#   make promises                 generated policies and mail; SEEDS=0..200000
#   make mutants                  break one rule at a time, and show which test notices; ARGS="--only M1,M14", ARGS=--quick
#   make test-years               three machines live for eleven years on a stepped clock, as root
#   make test-upgrade             upgrade from cluster version 18 and roll back; FROM=17 or 8, OLD=FOLDER for built programs
#
# Speed (tests/bench/README.md has the options)
#   make bench                    measure the whole system; CASES="base 64k" runs some, PEER=postfix compares
#   make cost                     count the work for one message, without a release build; CASES="1m mx" counts some
#
# Releases (BINARIES=FOLDER takes built programs)
#   make product                  build control-plane, relay-node and sealane in target/release
#   make dist                     make all files of a release in target/dist; KEY=FILE signs their checksums,
#                                 and ARM64=1 adds those for arm64, or ARM64=FOLDER from built programs
#   make qualify                  run all that a release must pass, as root; PARTS="sim chaos" selects, ARGS=--status reports
#   make test-deb                 install the packages on bare Debians, and grow to three machines, as root
#   make test-recipes             follow the manual's recipes with those packages, as root
#   make test-container           run the image as one site and with compose.yaml, as root
#   make test-archive             send a first mail from the archive, on a minimal Debian, as root
#   make test-processors          run the programs on older x86-64 processors, under qemu-user
#   make test-arm64               run those for arm64 under qemu-user, also on the data that x86-64 has written
#   make test-bare-debian         run both tiers on a Debian with only what the README names, as root; ARGS=--quick

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# rustup installs here without touching the PATH of running shells. Tests start servers from sbin.
export PATH := $(HOME)/.cargo/bin:$(PATH):/usr/sbin:/sbin
TARGET := $(or $(CARGO_TARGET_DIR),target)
DEV := $(TARGET)/debug/sealane-dev
# With this variable, it suggests these targets instead of its own commands.
run kill start stop status console send: export SEALANE_DEV_MAKE := 1

# Debian packages and what needs them. libclang-dev: bindgen, for RocksDB's C API.
BUILD_PACKAGES := g++ pkg-config libclang-dev
# libunbound8 validates DNSSEC; the relay loads it when it starts.
RUN_PACKAGES := $(BUILD_PACKAGES) libunbound8 swaks libnet-ssleay-perl openssl
# perf, for ARGS=--profile.
BENCH_PACKAGES := linux-perf
QUICK_PACKAGES := $(RUN_PACKAGES) curl nsd ldnsutils unbound dns-root-data gnutls-bin age gnupg gpgsm sq rnp \
  python3 python3-dkim python3-nacl slapd pebble msmtp
# .ci/manual/test_schemas.py validates the manual's examples.
QUICK_PACKAGES += python3-jsonschema python3-yaml
# The browser tests.
QUICK_PACKAGES += chromium chromium-driver python3-selenium python3-pytest python3-aiosmtpd
TEST_PACKAGES := $(QUICK_PACKAGES) postfix libsasl2-modules strace tcpdump iproute2 iptables sslscan s-nail nodejs \
  node-nodemailer libidn12 rspamd postfix-pcre dovecot-lmtpd clamav-daemon clamav-milter opendkim postgrey spamass-milter \
  opendkim-tools $(if $(shell command -v go),,golang-go)
# Programs that call sendmail or mailq, and a policy service.
TEST_PACKAGES += dovecot-sieve php-cli php-symfony-mailer monitoring-plugins-standard postfix-policyd-spf-python
# The other browser tests. Other builds of Node.js include npm, and conflict with Debian's package of it.
TEST_PACKAGES += python3-grpcio libnss3-tools $(if $(shell command -v npm),,npm)
# Their checks of the layout depend on the widths of these fonts.
TEST_PACKAGES += fonts-liberation fonts-dejavu-core
# The tests of the API's clients install them with pip.
TEST_PACKAGES += python3-venv
# The counts of `make cost` have budgets in a test.
COST_PACKAGES := valgrind nsd python3-dkim
TEST_PACKAGES += $(COST_PACKAGES)
# The test of the image reads it with skopeo.
TEST_PACKAGES += skopeo
# promtool, which tests the chart's alerts.
TEST_PACKAGES += prometheus

# The sites of tests/interop/postfix that `make test-full` leaves out.
SITE_PACKAGES := postfix-ldap postfix-lmdb postfix-cdb opendmarc spamd python3-milter

# containerd only where there is none: it comes in more than one package.
NODE_PACKAGES := runc containernetworking-plugins conntrack iptables iproute2 openssl procps python3 python3-yaml \
  skopeo docker-registry tcpdump curl jq sudo lua5.1 lua-dkjson python3-aiosmtpd python3-dkim python3-dnspython

BENCH := $(TARGET)/release/sealane-bench

CHAOS := $(TARGET)/debug/sealane-chaos
bench chaos soak: export SEALANE_TEST_ENCRYPTION := $(ENCRYPTION)

.PHONY: help run kill start stop status built test test-upgrade test-k8s e2e-k8s bench sim chaos fuzz promises mutants deb fmt lint release product packages-run packages-test \
  packages-bench test-deb

help:
	@sed -n '/^[^#]/q; /^$$/q; s/^# \{0,1\}//p' Makefile

# Only what a local cluster needs: the operator and the tests bring a third of all that is compiled.
LOCAL := --bin control-plane --bin relay-node --bin sealane --bin sealane-dev

# There are no examples, but asking for them enables the features that tests need. All targets then share
# one set of features, and no crate is compiled twice.
BUILD := cargo build --workspace --locked --examples

run: packages-dev
	@tests/scripts/first-build $(BUILD) $(LOCAL)
	@exec $(DEV) run $(strip $(ARGS))

kill: built
	@exec $(DEV) kill $(or $(NAME),$(error which one? make kill NAME=control-plane-1))

start: built
	@exec $(DEV) start $(or $(NAME),$(error which one? make start NAME=control-plane-1))

stop: built
	@exec $(DEV) stop $(NAME)

status: built
	@exec $(DEV) status

.PHONY: console send
console send: built
	@exec $(DEV) $@

# These act on a cluster that `make run` started: they build nothing.
built:
	@test -x $(DEV) || { echo "Nothing is built in $(TARGET) yet: make run" >&2; exit 1; }

WITH_KUBERNETES := $(if $(filter 0,$(KUBERNETES)),,yes)

.PHONY: test-full test-rest
ifeq ($(strip $(TESTS)),)
test: packages-quick
	tests/scripts/quick build
	tests/scripts/suites $(TARGET)/debug quick

test-full test-rest: packages-full
	$(BUILD) --bins --tests
	tests/scripts/suites $(TARGET)/debug $(@:test-%=%) $(if $(WITH_KUBERNETES),--kubernetes)
else
test: packages-quick
test-full test-rest: packages-test
test test-full test-rest:
	tests/scripts/run $(strip $(TESTS))
endif

.PHONY: check
check: packages-quick test-manual lint
	tests/scripts/run --unit --profile quick --status-level slow

.PHONY: test-browser
test-browser: packages-test
	$(BUILD) $(LOCAL)
	tests/interop/browser/run $(TARGET)/debug $(if $(TESTS),-k "$(TESTS)") $(if $(SCREENSHOTS),--screenshots="$(SCREENSHOTS)")

.PHONY: test-clients
test-clients: packages-test
	$(BUILD) $(LOCAL)
	tests/interop/clients/run $(TARGET)/debug $(if $(TESTS),-k "$(TESTS)")

.PHONY: test-postfix
test-postfix: packages-test
	@tests/scripts/install-packages $(SITE_PACKAGES)
	$(BUILD) $(LOCAL)
	tests/interop/postfix/run $(TARGET)/debug $(if $(TESTS),-k "$(TESTS)")

.PHONY: test-otelcol
test-otelcol: packages-test
	$(BUILD) $(LOCAL)
	tests/interop/otelcol/run $(TARGET)/debug $(if $(TESTS),-k "$(TESTS)")

# The last commit of each cluster version from which an upgrade is tested. Its programs stay in ~/.cache/sealane/upgrade.
COMMIT_18 := a100e2f1
COMMIT_17 := 7cfa5231
COMMIT_8 := 7503a6c
OLD_COMMIT = $(or $(COMMIT_$(or $(FROM),18)),$(error FROM is a cluster version: 18, 17 or 8))

.PHONY: test-years
test-years: packages-test
	$(BUILD) $(LOCAL)
	SEALANE_YEARS=11 tests/scripts/offline tests/scripts/run --test cluster --no-capture three_machines_live_for_years

test-upgrade: packages-test
	$(BUILD) $(LOCAL)
	old=$$($(if $(OLD),realpath -e "$(OLD)",tests/release/upgrade/build $(OLD_COMMIT))) && SEALANE_OLD="$$old" \
	  tests/scripts/offline tests/scripts/run --test cluster --run-ignored only --no-capture upgrade::

# Includes the tests that are ignored for lack of Kubernetes. Its programs stay in ~/.cache/sealane/kubernetes.
test-k8s: packages-test
	tests/kubernetes/manual.py check
	assets=$$(tests/kubernetes/build) && KUBEBUILDER_ASSETS="$$assets" \
	  tests/scripts/run --test kubernetes --success-output immediate -- --include-ignored $(strip $(TESTS))

# The script runs `make image`. The programs of its nodes stay in ~/.cache/sealane/kubernetes as well.
e2e-k8s:
	@tests/scripts/install-packages $(NODE_PACKAGES) $(if $(shell command -v containerd),,containerd)
	@IMAGE="$(IMAGE)" BINARIES="$(BINARIES)" tests/kubernetes/e2e

# Measured is what would be installed: the release profile.
bench: packages-bench
	$(RELEASE) $(LOCAL) --bin sealane-bench
	@$(BENCH) $(CASES) $(if $(PEER),--peer $(PEER)) --report $(TARGET)/bench/report.json $(strip $(ARGS))

.PHONY: soak
soak: packages-bench
	@tests/scripts/install-packages iproute2 iptables
	$(RELEASE) $(LOCAL) --bin sealane-bench
	@$(BENCH) --soak $(or $(MESSAGES),10000000) --report $(TARGET)/soak/report.json $(strip $(ARGS))

.PHONY: cost
cost: packages-dev
	@tests/scripts/install-packages $(COST_PACKAGES)
	$(BUILD) $(LOCAL) --bin sealane-bench
	@$(TARGET)/debug/sealane-bench --cost $(CASES) --report $(TARGET)/cost/report.json $(strip $(ARGS))

# Deterministic: what is printed for a seed is the same on every machine.
sim: packages-dev
	$(BUILD) --bin sealane-sim
	@$(TARGET)/debug/sealane-sim --regressions tests/sim/regressions.seeds \
	  $(if $(SEEDS),--seeds $(SEEDS)) $(if $(SEED),--seed $(SEED)) $(strip $(ARGS))

# With LIE=1 the program ends with 1, as ever when mail is lost, or with 2: then the judge saw no loss, and is none.
LIES := $(filter-out 0,$(LIE))
chaos: packages-test
	$(BUILD) $(LOCAL) --bin sealane-chaos --bin sealane-powerloss-fs
	@$(CHAOS) --plan $(or $(PLAN),$(if $(LIES),powerloss,mixed)) --minutes $(or $(MINUTES),10) \
	  --rounds $(or $(ROUNDS),$(if $(LIES),2,20)) $(if $(SEED),--seed $(SEED)) $(if $(BACKLOG),--backlog $(BACKLOG)) \
	  $(if $(REPLICAS),--replicas $(REPLICAS)) $(if $(LIES),--lie) $(strip $(ARGS))

fuzz: packages-run
	@tests/fuzz/run $(or $(MINUTES),10) $(FUZZERS)

promises: packages-quick
	SEALANE_SEEDS=$(or $(SEEDS),0..200000) tests/scripts/run -p relay-node --lib --no-capture tests::generated

# The release build is looked at: it must hold no mutant.
mutants: packages-quick $(if $(findstring --quick,$(ARGS))$(BINARIES),,product)
	$(if $(findstring --quick,$(ARGS)),tests/scripts/quick build,$(BUILD) --bins --tests)
	@$(TARGET)/debug/sealane-mutants --product "$(PACKED)" $(strip $(ARGS))

# What is installed and measured.
RELEASE := cargo build --release --locked --workspace --exclude sealane-sim

release: packages-run
	$(RELEASE) --bins

# Of the release only what runs on servers.
PRODUCT := --bin control-plane --bin relay-node --bin sealane

product: packages-run
	$(RELEASE) $(PRODUCT)

# The folder of the programs that are packed. $(call release-of,OPTIONS) builds them, unless BINARIES names built ones.
PACKED := $(or $(BINARIES),$(TARGET)/release)
release-of = $(if $(BINARIES),@.ci/check-packable "$(BINARIES)",$(RELEASE) $(1))

.PHONY: image dist test-archive test-processors test-bare-debian qualify packages-dist
image: packages-run
	$(call release-of,$(PRODUCT) --bin operator --bin sealane-probe)
	@.ci/image "$(PACKED)" "$(TARGET)/image"

.PHONY: test-container
test-container: image
	@tests/scripts/install-packages runc iproute2 curl python3-pytest python3-aiosmtpd $(if $(shell command -v containerd),,containerd)
	@tests/release/container/run "$(TARGET)/image/sealane.tar" $(if $(TESTS),-k "$(TESTS)")

deb: packages-dist
	$(call release-of,$(PRODUCT))
	@.ci/deb "$(PACKED)" "$(TARGET)/release/package"
	@.ci/deb-sendmail "$(TARGET)/release/package"

SHIPPED := $(LOCAL) --bin operator --bin sealane-probe
ARM64_PACKED = $(if $(filter 1,$(ARM64)),$(TARGET)/aarch64-unknown-linux-gnu/release,$(filter-out 0,$(ARM64)))

dist: packages-dist test-manual
	$(if $(KEY),@.ci/sign >/dev/null)
	$(call release-of,$(SHIPPED))
	$(if $(filter 1,$(ARM64)),.ci/arm64 $(RELEASE) $(SHIPPED))
	@.ci/dist "$(PACKED)" "$(TARGET)" "$(ARM64_PACKED)"
	$(if $(KEY),@.ci/sign "$(KEY)" "$(TARGET)/dist")

# The bare Debians of these targets are made once, and stay in ~/.cache/sealane/debian.
test-deb: packages-dist
	$(call release-of,$(PRODUCT))
	@package=$$(.ci/deb "$(PACKED)" "$(TARGET)/release/package") && tests/release/debian/check "$$package" && tests/release/debian/boot "$$package" && \
	  sendmail=$$(.ci/deb-sendmail "$(TARGET)/release/package") && tests/release/debian/boot "$$package" "$$sendmail"

.PHONY: test-recipes
test-recipes: packages-dist packages-test
	@tests/scripts/install-packages procps
	$(call release-of,$(PRODUCT))
	@package=$$(.ci/deb "$(PACKED)" "$(TARGET)/release/package") && .ci/deb-sendmail "$(TARGET)/release/package" >/dev/null && \
	  tests/release/recipes/run "$$package" $(if $(TESTS),-k "$(TESTS)")

test-archive: packages-dist
	$(call release-of,$(LOCAL))
	@archive=$$(.ci/archive "$(PACKED)" "$(TARGET)/release/package") && tests/release/debian/archive "$$archive"

test-processors: packages-run
	@tests/scripts/install-packages qemu-user iproute2
	$(call release-of,$(LOCAL))
	@tests/scripts/offline tests/release/processors "$(PACKED)"

.PHONY: test-arm64
test-arm64: ARM64 ?= 1
test-arm64: packages-test dist
	@tests/scripts/offline tests/release/arm64 "$(TARGET)/dist"

test-bare-debian: packages-quick
	$(if $(findstring --quick,$(ARGS)),tests/scripts/quick build,$(BUILD) --bins --tests)
	@tests/release/debian/suite $(strip $(ARGS))

qualify:
	@tests/release/qualify/run tests/release/qualify/parts "$(TARGET)/qualify" $(strip $(ARGS) $(PARTS))

.PHONY: manual test-manual
manual: test-manual
	.ci/manual/build.py "$(TARGET)"

test-manual:
	@tests/scripts/install-packages python3
	.ci/manual/test_check.py
	.ci/manual/test_reference.py
	.ci/manual/check.py

.PHONY: reference
reference: packages-quick
	$(BUILD) $(LOCAL) --bin operator
	SEALANE_UPDATE=1 tests/scripts/run -p sealane-config --lib schema::
	.ci/manual/reference.py write $(TARGET)/debug

fmt:
	cargo fmt --all

lint:
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --locked -- -D warnings
	tests/scripts/lint-scripts

packages-run:
	@tests/scripts/install-packages $(RUN_PACKAGES)

packages-dist:
	@tests/scripts/install-packages $(RUN_PACKAGES) dpkg-dev python3

packages-bench:
	@tests/scripts/install-packages $(TEST_PACKAGES) $(BENCH_PACKAGES)

# RocksDB is compiled if it cannot be installed.
.PHONY: packages-dev packages-quick packages-full
packages-dev: packages-run
	@tests/scripts/rocksdb || true

packages-quick: packages-dev
	@tests/scripts/install-packages $(QUICK_PACKAGES)
	@tests/scripts/nextest --version >/dev/null
	@tests/scripts/fetch --quick

packages-test: packages-quick
	@tests/scripts/install-packages $(TEST_PACKAGES)
	@tests/scripts/fetch

packages-full: packages-test
	$(if $(WITH_KUBERNETES),@tests/kubernetes/build >/dev/null)
