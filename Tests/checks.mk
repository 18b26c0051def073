# SPDX-License-Identifier: Apache-2.0
# Further checks and benchmarks. The Makefile includes this file, and `make help-all` lists its targets.

# What `make sanitize` and `make fuzz` compile with: whole modules without optimisation, which compiles fastest.
INSTRUMENTED := -c release -Xswiftc -Onone -Xswiftc -enable-testing -Xswiftc -gline-tables-only
# The sanitizers of `make sanitize`.
SANITIZERS ?= thread address
# How long `make fuzz` runs each fuzzer.
FUZZ_SECONDS ?= 20

# $(call build-and-test,OPTIONS,OPTIONS OF THE RUN) compiles tests, and runs them without the compiler's variables.
build-and-test = $(COMPILE) .ci/quietly $(SWIFT) build $(1) --product holdfastPackageTests && \
	.ci/quietly $(SWIFT) test $(1) --skip-build --disable-xctest $(2)

FAULTS := stunnel4 redis-tools libfaketime openssl openjdk-17-jdk-headless libcurator-recipes-java python3-kazoo python3-redis python3-pip

.PHONY: examples check-examples traits vapor optimised conformance server-faults faults chaos soak check-soak mutants load-mutants fuzz sanitize release oldest platforms portability check-docs check-manifests check-tutorial bench bench-all calls bench-cache bench-fleet optimised-build check-tooling check-samples check-without-traits

examples: ## Build and run the programs in Examples (10 minutes the first time)
	@.ci/bootstrap $(LIBRARIES) redis-server postgresql python3-redis curl $(ZOOKEEPER)
	@Examples/run

check-examples: ## Run the examples that need no further packages, after `make test` (2 minutes)
	@.ci/bootstrap redis-server postgresql python3-redis $(ZOOKEEPER)
	@[ -n "$(ONE_BUILD)" ] || HOLDFAST_TESTS=example $(COMPILE) .ci/quietly $(SWIFT) build $(TESTS)
	@PROGRAMS="$(abspath $(BUILD))/debug" Examples/run
	@PROGRAMS="$(abspath $(BUILD))/debug" LOCKS=redlock Examples/run Inventory

traits: ## Test what needs further packages: macros, Hummingbird, encryption, … (ONLY=macros,…; 15 minutes the first time)
	@.ci/bootstrap $(LIBRARIES) $(COMPRESSIONS) redis-server postgresql memcached nats-server openssl libfaketime prometheus python3-venv curl nginx-light \
		$(ZOOKEEPER)
	@.ci/say "$(TRAITS_BUILD)" "compiling with swift-syntax, hummingbird, swift-crypto and others" "15 minutes"
	@Tests/Traits/Values/Python/Partners/install
	@HOLDFAST_TESTS=$(TRAIT_KINDS) $(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS) --build-tests
	@HOLDFAST_TESTS=$(TRAIT_KINDS) .ci/quietly $(SWIFT) test $(EXTRAS) --skip-build --disable-xctest --filter 'TraitTests\.' \
		--skip 'BrowserTests|ClientTableTests' --experimental-maximum-parallelization-width 4
	@[ -n "$(ONLY)$(ONE_BUILD)" ] || PROGRAMS="$(abspath $(TRAITS_BUILD))/debug" Examples/run CacheGuard Shop
	@case "$(ONLY)" in "" | *macros*) export HOLDFAST_TESTS=plugin; $(call build-and-test,$(EXTRAS)) ;; esac

check-samples: ## Type-check the Swift samples of the README and the manual, after `make traits`
	@Tests/Tooling/Documentation/check.py "$(TRAITS_BUILD)/debug/Modules"

# Building a C target makes SwiftPM write its plan for these traits, without compiling any Swift.
check-without-traits: ## Type-check what compiles differently without the optional traits, after `make traits`
	@HOLDFAST_TESTS=unit,integration $(COMPILE) .ci/quietly $(SWIFT) build --scratch-path "$(TRAITS_BUILD)" $(INDEX) $(UNCHECKED) $(DEBUG) \
		--traits Tracing,ServiceLifecycle --target CHoldfastSQLite
	@.ci/without-traits.py "$(TRAITS_BUILD)/debug"

VAPOR := --scratch-path .build-vapor --traits Vapor $(UNCHECKED) $(DEBUG)

vapor: ## Test HoldfastVapor and its example with Vapor and Fluent, which nothing else fetches (30 minutes the first time)
	@.ci/bootstrap $(LIBRARIES) openssl redis-server postgresql
	@HOLDFAST_TESTS=vapor .ci/release.py --vapor sh -c '$(COMPILE) $(SWIFT) build $(VAPOR) --build-tests && \
		.ci/vapor $(SWIFT) test $(VAPOR) --skip-build --disable-xctest'

# Without debug information, and only the modules of HoldfastKit.
COMPILE_OPTIMISED = HOLDFAST_ONLY= HOLDFAST_TESTS=optimised,bench $(COMPILE) .ci/quietly $(SWIFT) build --scratch-path "$(OPTIMISED_BUILD)" -c release \
	-debug-info-format none $(UNCHECKED) --traits Postgres

optimised-build:
	@.ci/bootstrap python3 libhiredis-dev libpq-dev libsqlite3-dev redis-server
	@.ci/say "$(OPTIMISED_BUILD)" "compiling an optimised program" "6 minutes"
	@$(COMPILE_OPTIMISED) --product HoldfastOptimisedChecks

optimised: optimised-build ## Check locks and shared caches on SQLite and Redis in a program that is compiled with -O
	@Tests/Stress/Optimised/run "$(OPTIMISED_BUILD)/release/HoldfastOptimisedChecks"

# These tests print tables.
conformance server-faults: export HOLDFAST_VERBOSE := yes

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

check-tooling: ## Test the scripts of `make check`, `make release` and the test runner
	@python3 -B -m unittest discover Tests/Tooling/Scripts

release: ## Check the version, the changelog and the build, and tag the last commit; pushes nothing (after `make traits`)
	@HOLDFAST_TESTS=$(TRAIT_KINDS) $(COMPILE) .ci/release.py --tag \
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
		HOLDFAST_TESTS=$(TRAIT_KINDS) $(COMPILE) .ci/quietly $(SWIFT) build $(EXTRAS) --target $$module || exit; \
	done
	@.ci/portability.py "$(TRAITS_BUILD)/debug" macos tests

check-docs: ## Build the API reference without compiling, directly after `make traits` (20 seconds)
	@.ci/docs.py "$(TRAITS_BUILD)/debug" .build-docs

check-manifests: ## Build and run the first sample of Setup.md with the manifest of the docs, from a clone without tags (RESOLVE_ONLY=yes compiles nothing)
	@.ci/bootstrap python3 libhiredis-dev libsqlite3-dev
	@python3 -B Tests/Tooling/Documentation/manifests.py $(if $(filter yes,$(RESOLVE_ONLY)),--resolve-only)

check-tutorial: optimised-build ## Follow Docs/Tutorial.md as printed, with the modules of `make optimised`
	@python3 -B Tests/Tooling/Documentation/tutorial.py "$(OPTIMISED_BUILD)/release"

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
