# SPDX-License-Identifier: Apache-2.0
# `make demo` and `make test` are all that a bare Debian 12 with a Swift 6.3 toolchain needs.

SHELL := /bin/sh
SWIFT ?= swift
PREFIX ?= /usr/local
# Where `make package` puts the package.
OUTPUT ?= .build
# Where `make test`, `make traits` and `make optimised` compile.
BUILD ?= .build
TRAITS_BUILD ?= .build-traits
OPTIMISED_BUILD ?= .build-optimised

# SwiftPM passes the definitions of several traits in random order; without a fixed order nearly every build compiles all anew.
# Only builds get that variable, so that tests iterate over dictionaries as production does.
unexport SWIFT_DETERMINISTIC_HASHING
# Compilers allocate gigabytes; with huge pages they take a tenth less time. Only glibc reads that setting.
COMPILE := SWIFT_DETERMINISTIC_HASHING=1 GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864

# Subjects of `make test` and `make faults`, such as redis,zookeeper; all when empty.
ONLY ?=
export HOLDFAST_ONLY := $(ONLY)
# A regular expression for the tests that `make test` runs, such as LockTableTests; all when empty.
FILTER =
export HOLDFAST_FILTER := $(FILTER)
# SwiftPM finds tests by an index, which needs nothing of Swift's own modules; to index those takes a quarter of the time.
INDEX := -Xswiftc -index-ignore-system-modules -Xswiftc -index-ignore-clang-modules
# The compiler's checks of its own intermediate code do not change the program; `Packaging/build` leaves them out too.
UNCHECKED := $(foreach option,-sil-verify-none -disable-sil-ownership-verifier -disable-ast-verifier -disable-llvm-verify \
	-disable-round-trip-debug-types,-Xswiftc -Xfrontend -Xswiftc $(option))
# DEBUG_INFO=none compiles the tests sooner, and leaves backtraces without lines.
DEBUG := $(if $(DEBUG_INFO),-debug-info-format $(DEBUG_INFO))
# What tests are compiled with. TLS brings BoringSSL, a quarter of the whole build: `make faults ONLY=tls`.
TRAITS := $(INDEX) $(UNCHECKED) $(DEBUG) --traits Tracing,ServiceLifecycle,Postgres,ZooKeeper

TESTS := $(TRAITS) --scratch-path "$(BUILD)"

# $(call build-and-test,OPTIONS,OPTIONS OF THE RUN) compiles tests, and runs them without the compiler's variables.
build-and-test = $(COMPILE) .ci/quietly $(SWIFT) build $(1) --product holdfastPackageTests && \
	.ci/quietly $(SWIFT) test $(1) --skip-build --disable-xctest $(2)

# Further kinds of tests that `make traits` compiles, such as fault.
ALSO ?=
# What `make traits` tests: all traits, most of them with packages that nothing else needs.
EXTRAS := --scratch-path "$(TRAITS_BUILD)" $(INDEX) $(UNCHECKED) $(DEBUG) \
	--traits Tracing,ServiceLifecycle,Postgres,ZooKeeper,Configuration,Macros,Hummingbird,HTTPClient,LZ4,Snappy,Zstd,Encryption,Protobuf,YAML,TLS,ServerTLS

# What `make sanitize` and `make fuzz` compile with: whole modules without optimisation, which compiles fastest.
INSTRUMENTED := -c release -Xswiftc -Onone -Xswiftc -enable-testing -Xswiftc -gline-tables-only
# The sanitizers of `make sanitize`.
SANITIZERS ?= thread address
# How long `make fuzz` runs each fuzzer.
FUZZ_SECONDS ?= 20

# Further traits for `program`, `install` and `package`, such as YAML; `Packaging/build` has the usual ones.
WITH ?=
export WITH

LIBRARIES := libhiredis-dev libpq-dev libsqlite3-dev zlib1g-dev libzookeeper-mt-dev
COMPRESSIONS := liblz4-dev libsnappy-dev libzstd-dev
ZOOKEEPER := libzookeeper-java libslf4j-java openjdk-17-jre-headless
SERVERS := less tmux xz-utils redis-server postgresql pgbouncer memcached nats-server python3-pymemcache $(ZOOKEEPER)
FAULTS := stunnel4 redis-tools libfaketime openssl openjdk-17-jdk-headless libcurator-recipes-java python3-kazoo python3-redis python3-pip

.PHONY: help demo examples check-examples unit packages test traits vapor optimised conformance server-faults faults chaos soak check-soak check mutants load-mutants fuzz sanitize lint release oldest platforms portability docs check-docs check-manifests check-tutorial format bench bench-all calls bench-cache bench-fleet instructions command program install package clean

help: ## Say what can be made
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

demo: ## Show a crash, a late writer, readers beside a writer, and a deadlock (2 minutes the first time)
	@.ci/bootstrap libsqlite3-dev
	@.ci/say .build-demo "compiling the demo" "2 minutes"
	@$(COMPILE) $(SWIFT) build --scratch-path .build-demo --product holdfast-demo
	@echo "four processes share a cache; when it expires, the one that holds the lock rebuilds it" >&2
	@echo "one of them will be killed during a rebuild, and one stopped until its lease has ended" >&2
	@echo "then two readers keep a writer waiting, and two transfers run into a deadlock" >&2
	@.build-demo/debug/holdfast-demo

examples: ## Build and run the programs in Examples (10 minutes the first time)
	@.ci/bootstrap $(LIBRARIES) redis-server postgresql python3-redis curl $(ZOOKEEPER)
	@Examples/run

unit: ## Run the unit tests, which need no server (FILTER=name for some)
	@.ci/bootstrap $(LIBRARIES)
	@.ci/say "$(BUILD)" "compiling the unit tests" "10 minutes"
	@HOLDFAST_TESTS=unit $(COMPILE) .ci/quietly $(SWIFT) build $(TESTS) --build-tests
	@HOLDFAST_TESTS=unit .ci/test $(SWIFT) test $(TESTS) --skip-build

# The libraries and servers of `make test`.
packages:
	@.ci/bootstrap python3 $(LIBRARIES) $(SERVERS)

test: packages ## Run the unit and integration tests (ONLY=redis,… or FILTER=name for some; 20 minutes the first time, then 10)
	@.ci/say "$(BUILD)" "compiling the tests" "10 minutes"
	@HOLDFAST_TESTS=unit,integration $(COMPILE) .ci/quietly $(SWIFT) build $(TESTS) --build-tests
	@[ -n "$(ONLY)$$HOLDFAST_FILTER" ] || Tests/Tooling/Documentation/check.py "$(BUILD)/debug/Modules"
	@HOLDFAST_TESTS=unit,integration .ci/test $(SWIFT) test $(TESTS) --skip-build

check-examples: ## Run the examples that need no further packages, after `make test` (2 minutes)
	@.ci/bootstrap redis-server postgresql python3-redis $(ZOOKEEPER)
	@HOLDFAST_TESTS=unit,integration,example $(COMPILE) .ci/quietly $(SWIFT) build $(TESTS) --build-tests
	@PROGRAMS="$(abspath $(BUILD))/debug" Examples/run
	@PROGRAMS="$(abspath $(BUILD))/debug" LOCKS=redlock Examples/run Inventory

traits: ## Test what needs further packages: macros, Hummingbird, encryption, … (ONLY=macros,…; 15 minutes the first time)
	@.ci/bootstrap $(LIBRARIES) $(COMPRESSIONS) redis-server postgresql memcached nats-server openssl libfaketime prometheus python3-venv curl nginx-light \
		$(ZOOKEEPER)
	@.ci/say "$(TRAITS_BUILD)" "compiling with swift-syntax, hummingbird, swift-crypto and others" "15 minutes"
	@Tests/Traits/Values/Python/Partners/install
	@case "$(ONLY)" in "" | *macros*) export HOLDFAST_TESTS=plugin; $(call build-and-test,$(EXTRAS)) ;; esac
	@HOLDFAST_TESTS=trait,$(ALSO) $(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS) --build-tests
	@[ -n "$(ONLY)" ] || Tests/Tooling/Documentation/check.py "$(TRAITS_BUILD)/debug/Modules" --traits
	@HOLDFAST_TESTS=trait,$(ALSO) .ci/quietly $(SWIFT) test $(EXTRAS) --skip-build --disable-xctest --filter 'TraitTests\.' \
		--skip 'BrowserTests|ClientTableTests' --experimental-maximum-parallelization-width 4
	@[ -n "$(ONLY)" ] || PROGRAMS="$(abspath $(TRAITS_BUILD))/debug" Examples/run CacheGuard Shop

VAPOR := --scratch-path .build-vapor --traits Vapor $(UNCHECKED) $(DEBUG)

vapor: ## Test HoldfastVapor and its example with Vapor and Fluent, which nothing else fetches (30 minutes the first time)
	@.ci/bootstrap $(LIBRARIES) openssl redis-server postgresql
	@HOLDFAST_TESTS=vapor .ci/release.py --vapor sh -c '$(COMPILE) $(SWIFT) build $(VAPOR) --build-tests && \
		.ci/vapor $(SWIFT) test $(VAPOR) --skip-build --disable-xctest'

# Without debug information, and only the modules of HoldfastKit.
COMPILE_OPTIMISED = HOLDFAST_TESTS=optimised,bench $(COMPILE) .ci/quietly $(SWIFT) build --scratch-path "$(OPTIMISED_BUILD)" -c release \
	-debug-info-format none $(UNCHECKED) --traits Postgres

optimised: ## Check locks and shared caches on SQLite and Redis in a program that is compiled with -O
	@.ci/bootstrap libhiredis-dev libpq-dev libsqlite3-dev redis-server
	@echo "compiling an optimised program" >&2
	@$(COMPILE_OPTIMISED) --product HoldfastOptimisedChecks
	@Tests/Stress/Optimised/run "$(OPTIMISED_BUILD)/release/HoldfastOptimisedChecks"

conformance: ## Test the page in Chromium, and the server against openapi.yaml, after `make traits`
	@.ci/bootstrap chromium nginx-light python3-venv
	@export HOLDFAST_TESTS=trait; $(call build-and-test,$(EXTRAS),--filter BrowserTests)
	@PROGRAMS="$(abspath $(TRAITS_BUILD))/debug" Tests/Traits/Server/Server/Conformance/run

server-faults: ## Test the HTTP clients with each store, two servers behind nginx, and alerts in Prometheus, after `make traits` (needs Node 22.18)
	@.ci/bootstrap golang-go iproute2 nftables prometheus-alertmanager
	@export HOLDFAST_TESTS=trait; $(call build-and-test,$(EXTRAS),--filter ClientTableTests)
	@PROGRAMS="$(abspath $(TRAITS_BUILD))/debug" python3 -B Tests/Traits/Server/Server/Clients/proxy.py
	@PROGRAMS="$(abspath $(TRAITS_BUILD))/debug" Tests/Traits/Server/Server/Outage/run

faults: ## Kill, stop and cut off servers, and measure (ONLY=redis,zookeeper,…)
	@.ci/bootstrap $(LIBRARIES) $(COMPRESSIONS) $(SERVERS) $(FAULTS)
	@SWIFT="$(SWIFT)" TRAITS="$(TRAITS)" Tests/Faults/run

# What `make chaos` and `make mutants` need, and where they write their tables.
CHAOS_SERVERS := python3 redis-server postgresql pgbouncer $(ZOOKEEPER)
CHAOS_PAGE := $(if $(filter yes,$(WRITE)),Tests/Stress/Chaos/README.md)

# The URL can contain a password, so it is not an argument, and `make` must not expand a `$` in it.
unexport STORE
chaos: export HOLDFAST_CHAOS_STORE := $(value STORE)
chaos: ## Check safety under random faults, progress while one server fails, and recovery, for 40 minutes (ONLY=redis,…, WORK=progress,recovery, FAULT=restarts or pause,…, CHANGE=restored,…, SEED=, DURATION=, WRITE=yes; STORE=URL: your server, no faults)
	@.ci/bootstrap $(LIBRARIES) $(if $(value STORE),,$(CHAOS_SERVERS))
	@.ci/say "$(BUILD)" "compiling the workers" "4 minutes"
	@HOLDFAST_TESTS=fault $(COMPILE) .ci/quietly $(SWIFT) build $(TESTS) --product HoldfastChaos
	@exec "$(BUILD)/debug/HoldfastChaos" "ONLY=$(ONLY)" "WORK=$(WORK)" "FAULT=$(FAULT)" "CHANGE=$(CHANGE)" \
		"SEED=$(SEED)" "DURATION=$(DURATION)" PAGE=$(CHAOS_PAGE)

# Only the service is optimised; its clients, its judge and `holdfast serve` share the build of `make traits`.
soak: ## Judge a service that uses all parts together, under faults and pressure (ONLY=postgres,redis,redlock,zookeeper, DAYS=, PRESSURE=, SEED=, DURATION=, FROM=commit, WRITE=yes)
	@.ci/bootstrap $(LIBRARIES) $(COMPRESSIONS) redis-server postgresql pgbouncer $(ZOOKEEPER)
	@.ci/say .build-soak "compiling the service and its judge" "25 minutes"
	@$(COMPILE) Tests/Stress/Chaos/Soak/compile "$(FROM)" .ci/quietly $(SWIFT) build -c release -debug-info-format none \
		$(UNCHECKED)
	@for program in holdfast holdfast-serve HoldfastChaos; do \
		HOLDFAST_TESTS=fault,soak $(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS) --product $$program || exit; \
	done
	@exec "$(TRAITS_BUILD)/debug/HoldfastChaos" soak .build-soak/release/SoakShop "$(TRAITS_BUILD)/debug/holdfast" \
		"ONLY=$(ONLY)" "SEED=$(SEED)" "DURATION=$(DURATION)" "DAYS=$(DAYS)" "PRESSURE=$(PRESSURE)" "FROM=$(FROM)" \
		PAGE=$(if $(filter yes,$(WRITE)),Tests/Stress/Chaos/Soak/README.md)

check-soak: ## Run that service on PostgreSQL with the checks that hold at any speed, after `make traits ALSO=fault,soak` (2 minutes)
	@exec "$(TRAITS_BUILD)/debug/HoldfastChaos" soak "$(TRAITS_BUILD)/debug/SoakShop" "$(TRAITS_BUILD)/debug/holdfast" \
		ONLY=postgres SHORT=yes SEED=1

mutants: ## Plant bugs in a copy of the sources, which `make chaos` must find (ONLY=release,…; WRITE=yes; 20 minutes)
	@.ci/bootstrap python3 $(LIBRARIES) $(CHAOS_SERVERS)
	@.ci/say .build-chaos/mutants "compiling a copy of the workers" "4 minutes"
	@SWIFT="$(SWIFT)" TRAITS="$(TRAITS)" PAGE=$(CHAOS_PAGE) python3 Tests/Stress/Chaos/mutants.py "$(ONLY)"

load-mutants: ## Plant bugs in a copy of the cache's load path, which its unit tests must find (ONLY=join,…; 15 minutes)
	@.ci/bootstrap python3
	@SWIFT="$(SWIFT)" python3 Tests/Stress/Chaos/load_mutants.py "$(ONLY)"

fuzz: ## Give generated input to the parsers (ONLY=redis,cron,…; FUZZ_SECONDS=20 for each)
	@.ci/bootstrap python3 tzdata $(LIBRARIES) libsnappy-dev
	@.ci/say .build-fuzz "compiling the fuzzers" "5 minutes"
	@HOLDFAST_TESTS=fuzzer $(COMPILE) .ci/quietly $(SWIFT) build --scratch-path .build-fuzz $(UNCHECKED) $(INSTRUMENTED) \
		--traits Snappy --sanitize fuzzer --sanitize address -Xswiftc -sanitize=fuzzer --product HoldfastFuzz
	@Tests/Stress/Fuzz/run .build-fuzz "$(FUZZ_SECONDS)"

sanitize: ## Run the unit tests with the thread and address sanitizers (ONLY=cache,… or FILTER=name; SANITIZERS=thread for one)
	@.ci/bootstrap $(LIBRARIES)
	@for name in $(SANITIZERS); do \
		.ci/say .build-$$name "compiling the unit tests with the $$name sanitizer" "10 minutes"; \
		HOLDFAST_TESTS=unit $(COMPILE) .ci/quietly $(SWIFT) build --scratch-path .build-$$name $(TRAITS) $(INSTRUMENTED) \
			--sanitize $$name --product holdfastPackageTests && \
			Tests/Stress/Sanitizers/run .build-$$name $$name || status=1; \
	done; exit $${status:-0}

check: ## Run the checks beyond .ci/run that your changes need (BASE=main; LIST=yes only names them)
	@.ci/further.py "$(or $(BASE),main)" $(if $(filter yes,$(LIST)),--list)

lint: ## Check format, documentation and house rules
	@.ci/bootstrap shellcheck python3-pip
	@$(SWIFT) format lint --strict --parallel --recursive Sources Tests Benchmarks Package.swift Examples/Sources Examples/VaporShop Examples/Package.swift
	@.ci/lint-scripts
	@.ci/house-rules
	@.ci/kits.py
	@.ci/release.py
	@python3 Tests/Stress/Chaos/mutants.py --check
	@python3 Tests/Stress/Chaos/load_mutants.py --check

release: ## Check the version, the changelog and the build, and tag the last commit; pushes nothing (after `make traits`)
	@HOLDFAST_TESTS=trait,$(ALSO) $(COMPILE) .ci/release.py --tag \
		.ci/quietly $(SWIFT) build $(EXTRAS) --build-tests

# Hummingbird, async-http-client, swift-nio-ssl and swift-configuration would raise the versions of the other packages.
OLDEST := --package-path .build-oldest/holdfast --traits Tracing,ServiceLifecycle,Postgres,ZooKeeper,Macros,Encryption,YAML

oldest: export HOLDFAST_TESTS := unit,integration,trait
oldest: export HOLDFAST_ONLY := engine,connection,rediscache,grdb,access,audit,values,macros,kit
oldest: ## Test what uses other packages with the lowest versions that the manifest allows and git offers (10 minutes)
	@.ci/bootstrap python3 $(LIBRARIES) redis-server postgresql $(ZOOKEEPER)
	@.ci/quietly .ci/oldest.py .build-oldest/holdfast $(SWIFT) package $(OLDEST)
	@$(call build-and-test,$(OLDEST) $(INDEX) $(UNCHECKED) -debug-info-format none,--experimental-maximum-parallelization-width 4)

platforms: ## Test with Swift 6.2, on emulated arm64, and in the images of Setup.md, as root (ONLY=swift-6.2,arm64,images; 2 hours)
	@.ci/bootstrap python3 debootstrap
	@HOLDFAST_ONLY= Tests/Tooling/Platforms/run $(ONLY)

portability: ## Type-check the libraries and their tests with the headers of macOS and musl, after `make traits` (5 minutes)
	@.ci/bootstrap python3-pip
	@.ci/portability.py "$(TRAITS_BUILD)/debug"
	@# Only the unit tests import these modules, so `make traits` has not compiled them.
	@for module in InMemoryLogging MetricsTestKit InMemoryTracing; do \
		HOLDFAST_TESTS=trait,$(ALSO) $(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS) --target $$module || exit; \
	done
	@.ci/portability.py "$(TRAITS_BUILD)/debug" macos tests

docs: ## Build the API reference of all libraries in .build-docs (it compiles them as `make traits` does)
	@.ci/bootstrap python3 $(LIBRARIES) $(COMPRESSIONS)
	@.ci/say "$(TRAITS_BUILD)" "compiling the libraries with all traits" "10 minutes"
	@$(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS)
	@.ci/docs.py "$(TRAITS_BUILD)/debug" .build-docs
	@echo "to read it, run 'python3 -m http.server --bind 127.0.0.1 --directory .build-docs' and open http://127.0.0.1:8000"

check-docs: ## Build the API reference without compiling, directly after `make traits` (20 seconds)
	@.ci/docs.py "$(TRAITS_BUILD)/debug" .build-docs

check-manifests: ## Build and run the first sample of Setup.md with the manifest of the docs, from a clone without tags (RESOLVE_ONLY=yes compiles nothing)
	@.ci/bootstrap python3 libhiredis-dev libsqlite3-dev
	@python3 -B Tests/Tooling/Documentation/manifests.py $(if $(filter yes,$(RESOLVE_ONLY)),--resolve-only)

check-tutorial: ## Follow Docs/Tutorial.md as printed, against a clone of the last commit (3 minutes)
	@.ci/bootstrap python3 libhiredis-dev libsqlite3-dev redis-server
	@python3 -B Tests/Tooling/Documentation/tutorial.py

format: ## Format the sources in place
	@$(SWIFT) format --in-place --parallel --recursive Sources Tests Benchmarks Package.swift Examples/Sources Examples/VaporShop Examples/Package.swift

bench bench-all: export HOLDFAST_STORE := $(value STORE)
BENCH_ALL = python3 -B Benchmarks/all.py "$(OPTIMISED_BUILD)/release/Calls" $(if $(BESIDE),--beside "$(BESIDE)")

bench: calls ## Measure the main rates of locks and caches on each store (STORE=URL for your own)
	@$(BENCH_ALL) --only ': (lock|local hit|local miss|shared miss) x'

bench-all: calls program ## Time each feature through the library, the command and HTTP (ONLY='Redis: .*lock', BESIDE=another Calls; 30 minutes)
	@.ci/bootstrap wrk
	@$(BENCH_ALL) --command .build/release/holdfast --only "$(ONLY)"
	@[ -n "$(ONLY)" ] || python3 -B Benchmarks/triggers.py .build/release/holdfast

# The library's part of `bench` and `bench-all`.
calls:
	@.ci/bootstrap python3 $(LIBRARIES) redis-server postgresql $(ZOOKEEPER)
	@$(COMPILE_OPTIMISED),ZooKeeper --product Calls

bench-cache: ## Measure a service with each kind of cache beside one without (BESIDE=another RowReader)
	@.ci/bootstrap python3 libhiredis-dev libpq-dev libsqlite3-dev libzookeeper-mt-dev redis-server postgresql $(ZOOKEEPER)
	@$(COMPILE_OPTIMISED),ZooKeeper --product RowReader
	@python3 -B Benchmarks/worth.py $(BESIDE) "$(OPTIMISED_BUILD)/release/RowReader"

bench-fleet: ## Measure what 4 and 40 idle replicas cost each store, and themselves (BESIDE=another FleetReplica; 15 minutes)
	@.ci/bootstrap python3 libhiredis-dev libpq-dev libsqlite3-dev libzookeeper-mt-dev redis-server postgresql $(ZOOKEEPER)
	@$(COMPILE_OPTIMISED),ZooKeeper --product FleetReplica
	@python3 -B Benchmarks/fleet.py $(BESIDE) "$(OPTIMISED_BUILD)/release/FleetReplica"

instructions: optimised ## Compare the instructions of a lock cycle, hits, a write and misses, and the statements of a miss, with the baseline (WRITE=yes renews it)
	@.ci/bootstrap python3 valgrind postgresql
	@python3 -B Benchmarks/instructions.py "$(OPTIMISED_BUILD)/release/HoldfastOptimisedChecks" $(if $(filter yes,$(WRITE)),--write)

# The optimised `holdfast`.
command:
	@.ci/bootstrap python3 binutils $(LIBRARIES) $(COMPRESSIONS)
	@.ci/say .build/release/holdfast "compiling an optimised holdfast" "8 minutes"
	@$(COMPILE) Packaging/build "$(SWIFT)" holdfast

# Both optimised programs, for `install` and `package`. The server adds only its own modules to the build.
program: command
	@.ci/say .build/release/holdfast-serve "compiling an optimised holdfast-serve" "4 minutes"
	@$(COMPILE) Packaging/build "$(SWIFT)" holdfast-serve

install: program ## Install `holdfast`, its server, manual pages, completions and systemd units (PREFIX=/usr/local; 12 minutes the first time)
	@Packaging/install .build/release/holdfast "$(PREFIX)" "$(DESTDIR)"
	@echo "installed holdfast and holdfast-serve in $(DESTDIR)$(PREFIX)/bin"

package: program ## Build a Debian package with all that `make install` installs (OUTPUT=.build; 12 minutes the first time)
	@.ci/bootstrap dpkg-dev
	@Packaging/package .build/release/holdfast "$(OUTPUT)"

clean: ## Remove what was built
	@rm -rf .build .build-chaos .build-soak .build-demo .build-docs .build-tls .build-oldest .build-optimised .build-platforms .build-traits .build-vapor .build-fuzz .build-thread .build-address
