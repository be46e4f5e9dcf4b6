# `make run`, `make test` and `make check` need only Rust and a C compiler.

.PHONY: run cluster notices package pack release test test-all check check-others docs reference bench bench-release redis-tests

# Options of the server: make run ARGS="--port 7777". Its data are in target/data, except with --dir or a .conf file.
run:
	@mkdir -p target/data
	cargo run --profile quick -- $(ARGS) $(if $(filter --dir% %.conf,$(ARGS)),,--dir target/data)

CLUSTER_NODES = 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003
CLUSTER_READY = The cluster is ready: redis-cli -p 7000. Dashboards: http://localhost:9001, 9002 and 9003.

# Three nodes and an agent on this machine, with their data in target/cluster. Kill a node: it starts again after a
# second. Ctrl-C stops all.
cluster:
	cargo build --profile quick --target-dir target
	@trap 'kill 0' INT; \
	target/quick/holdfast agent --listen 127.0.0.1:7000 --url $(CLUSTER_NODES) 2>&1 | \
		while IFS= read -r line; do \
			printf 'agent: %s\n' "$$line"; \
			case $$line in *'The leader of term'*) printf '\n%s\n\n' '$(CLUSTER_READY)';; esac; \
		done & \
	for port in 7001 7002 7003; do \
		mkdir -p target/cluster/$$port; \
		while true; do \
			target/quick/holdfast --port $$port --dir target/cluster/$$port $(ARGS) --http-port $$((port + 2000)) \
				--cluster-nodes $(CLUSTER_NODES) 2>&1 | \
				while IFS= read -r line; do printf '%s: %s\n' $$port "$$line"; done; \
			sleep 1; \
		done & \
	done; \
	wait

PROFILE = packaged
BINARY = target/$(PROFILE:dev=debug)/holdfast
TARGET = $(shell rustc --print host-tuple)
STRIP = strip
ARCHIVE = holdfast-$(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)-$(TARGET)
CARGO_DEB = $(shell command -v cargo-deb || echo target/tools/bin/cargo-deb)
CARGO_ABOUT = target/tools/bin/cargo-about
NOTICES = target/THIRD-PARTY-LICENSES
# The files outside docs/ to which the manual links.
LINKED = $(shell grep -rhoE --include='*.md' '].(\.\./)*(\.cargo|\.ci|\.github|benches|clients|redis-tests|src|tests)/[[:alnum:]_./-]+' \
	README.md docs | sed -E 's,^..(\.\./)*,,' | sort -u)

# The licenses of the code in the binary. Fails if one is not allowed. The comparison of texts is slow unless optimised.
notices:
	test -x $(CARGO_ABOUT) || CARGO_PROFILE_DEV_DEBUG=false cargo install --locked --debug --root target/tools \
		--config profile.dev.package.spdx.opt-level=3 --features cli cargo-about@0.9.3
	cargo fetch --locked
	$(CARGO_ABOUT) generate --frozen --fail --config .cargo/about.toml --output-file $(NOTICES) .cargo/about.hbs
	grep -q 'Lua.org, PUC-Rio' $(NOTICES) && grep -q 'Microsoft Corporation, Daan Leijen' $(NOTICES)

# Writes a tarball to target/dist, and on Debian and its derivatives also a .deb.
package: notices
	cargo build --locked --profile $(PROFILE) --target-dir target
	rm -rf target/dist
	$(MAKE) pack

# Adds the packages of a BINARY that is already built. `make release` calls it for each processor.
pack:
	mkdir -p target/dist/holdfast
	cp $(BINARY) docs/deploy/holdfast.conf docs/deploy/holdfast.service \
		docs/deploy/holdfast-agent.service docs/deploy/holdfast-agent.socket $(NOTICES) target/dist/holdfast
	tar -cf - README.md LICENSE docs lua $(LINKED) | tar -xf - -C target/dist/holdfast
	$(STRIP) target/dist/holdfast/holdfast
	tar -czf target/dist/$(ARCHIVE).tar.gz -C target/dist holdfast
ifneq ($(wildcard /etc/debian_version),)
	@command -v dpkg-shlibdeps >/dev/null || { echo 'The .deb needs the package dpkg-dev.'; exit 1; }
	test -x $(CARGO_DEB) || CARGO_PROFILE_DEV_DEBUG=false cargo install --locked --debug --root target/tools cargo-deb@3.8.0
	$(CARGO_DEB) --no-build --no-strip $(DEB_OPTIONS) --output target/dist/
endif

# For x86-64 and aarch64 with glibc 2.28: a tarball, a .deb and a wheel. Also the package of each library, and checksums.
release:
	.ci/release $(PROFILE)

# Without optimisation the tests build quickly but run slowly, so that profile has fewer random cases, and skips the
# tests of tests/slow.txt.
TEST_PROFILE = dev
ifeq ($(TEST_PROFILE),dev)
FEWER_CASES = TEST_CASES_PERCENT=10 PROPTEST_CASES=32
SKIP_SLOW = $$(sed -n 's/^[a-z]/--skip=&/p' tests/slow.txt)
endif

# The same random cases in each run. redis-tests/slow-rust runs the tests that are always skipped, and other seeds.
test:
	PROPTEST_RNG_SEED=1 $(FEWER_CASES) cargo test --profile $(TEST_PROFILE) --tests --no-fail-fast -- \
		--skip ::measured_ --skip btrfs --skip xfs $(SKIP_SLOW)

test-all:
	$(MAKE) test TEST_PROFILE=ci

# With the profile of the tests, so that it reuses their build scripts and macros.
check:
	cargo fmt --check
	cargo clippy --profile $(TEST_PROFILE) --all-targets --features benchmarks -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --profile $(TEST_PROFILE) --no-deps --document-private-items

# The libraries, the scripts and the manual. Needs Python, Node.js, Go, a JDK and Maven.
check-others:
	.ci/release --check
	.ci/lint/run
	.ci/docs/run

# The manual as a site with search, in target/site. Needs Python 3.
docs:
	.ci/docs/run

# Writes docs/reference/{commands,options,limits,metrics}.md from the declarations in the code.
reference:
	UPDATE_REFERENCE=1 cargo test --lib --test integration reference::

bench:
	benches/run

# The same benchmarks, for the binary of `make release`.
bench-release: release
	HOLDFAST_BIN=target/packaging/$(shell uname -m)/$(TARGET)/packaged/holdfast HOLDFAST_BUILD='make release' benches/run

redis-tests:
	redis-tests/run
