# `make help` lists the targets.
SHELL := /bin/bash
GO ?= go
BIN := bin/nekoq
TEST_TIMEOUT ?= 45m
SOAK_TIME ?= 10m
# The binary reads its version from Go's build information, unless VERSION is set.
LDFLAGS := $(if $(VERSION),-X nekoq/services/app.Version=$(VERSION))

# All targets use the same flags, so they share one build cache, also with other clones and with the older
# commits that tests build (-trimpath). Builds are quicker without gin's MessagePack codec and without debug
# information, and the race detector would spend minutes inside password hashes. Optimising the generated
# SQL parser takes 15 s, and it reads only the statements in a binary log, not its rows.
export CGO_ENABLED ?= 0
BUILD_FLAGS := -trimpath -tags=nomsgpack -gcflags=all=-dwarf=false '-gcflags=github.com/pingcap/tidb/pkg/parser=-dwarf=false -N -l' \
	$(foreach hash,blowfish argon2,-gcflags=golang.org/x/crypto/$(hash)=-race=false)
export GOFLAGS := $(BUILD_FLAGS) $(filter-out $(BUILD_FLAGS),$(shell $(GO) env GOFLAGS))
# With GOGC, the compiler and the linker collect less garbage.
GO_BUILD = GOGC=400 GOMEMLIMIT=1500MiB $(GO) build -buildvcs=auto -ldflags '-w $(LDFLAGS)'
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.DEFAULT_GOAL := help
.PHONY: help build run test test-alone test-short test-stress fuzz pictures bench soak lint fix verify-fmt fix-fmt verify-golden fix-golden deps clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  %-14s %s\n", $$1, $$2}'

.PHONY: install dist module
build run install: SHELL := /bin/sh

build: ## build bin/nekoq
	$(GO_BUILD) -o $(BIN) ./cmd/nekoq

run: build ## run LocalSwitch: one process with all services, on loopback only
	$(BIN) serve

install: ## install nekoq into PREFIX/bin, or else GOBIN, or else GOPATH/bin
	@dir='$(if $(PREFIX),$(PREFIX)/bin,$(GOBIN))'; \
	dir=$${dir:-$$($(GO) env GOBIN)}; \
	dir=$${dir:-$$($(GO) env GOPATH | cut -d: -f1)/bin}; \
	$(GO_BUILD) -o "$(DESTDIR)$$dir/nekoq" ./cmd/nekoq || exit; \
	echo "Installed $(DESTDIR)$$dir/nekoq"; \
	case ":$$PATH:" in *":$$dir:"*) ;; *) echo "Add $$dir to your PATH." ;; esac

dist: ## build archives, Debian packages and checksums for PLATFORMS into dist/
	@GO='$(GO)' VERSION='$(VERSION)' deploy/dist.sh dist $(PLATFORMS)

module: ## write a copy of the source with the module path MODULE into OUT (default bin/module)
	@$(GO) run ./deploy/module '$(MODULE)' '$(or $(OUT),bin/module)'

deps: ## install the programs that test-full and lint need (Debian, as root or with sudo)
	@./.ci/deps full lint

# Rules about the source. They run in lint.
STATIC := nekoq/test/archtest nekoq/test/release
# Whole packages that only test-full runs: the built binary and the browser. The longest start first.
# Single slow tests call services/testkit/slow instead.
SLOW := nekoq/test/binary nekoq/portal $(addprefix nekoq/test/,sdk migrate pipelines hosts recovery amqp mqtt traces install)
# Appliers and parsers start no goroutines, and the tests of their services also run them with the race detector.
SEQUENTIAL := 'nekoq/.*/internal/table' 'nekoq/.*/internal/table/.*' 'nekoq/scheduling/cron.*' nekoq/scheduling/jobfile nekoq/warehouse/config/format nekoq/deploy/module
# These drive a browser, or programs that are built without the race detector.
EXTERNAL := $(SLOW) nekoq/test/manual
# These take longest, so they start first and the others fill the gaps.
LONGEST := nekoq/mq/broker nekoq/warehouse/etcd nekoq/server nekoq/warehouse $(addprefix nekoq/test/,workloads coordination simulation)
# Long fault runs and further seeds, which test-full runs without the race detector.
LONG_RUNS := ^TestSimulation$$/seed=[23]|^TestAMQPSurvives50|^TestEverythingOverFaults|^TestReplayOf(Queues|Streams)$$/^[12]
packages_except = $$($(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... | grep -vx $(addprefix -e ,$(1)))

# test/exec gives the tests the usual collector. lint runs vet.
GO_TEST := GOGC=400 GORACE=atexit_sleep_ms=0 $(GO) test -exec '"$(CURDIR)/test/exec"' -vet=off -count=1 -parallel 4 -timeout $(TEST_TIMEOUT) $(TESTFLAGS)
GO_TEST_RACE := CGO_ENABLED=1 $(GO_TEST) -race
# Tests with real sockets often wait, so more packages run than there are processors.
processors_plus = $$(($$(getconf _NPROCESSORS_ONLN) + $(1)))

CHECKS := test test-full test-long test-peers test-external test-race test-alone lint lint-go
# On a disk that the linker keeps busy, one fsync can outlast the election timeout of a test cluster.
$(CHECKS): export TMPDIR := $(shell test/tmpdir)
.PHONY: $(CHECKS)

test: ## run the unit, cluster and listener tests and the simulation, or those of PACKAGES; needs only Go
	$(GO_TEST) -p $(call processors_plus,2) -short $(or $(PACKAGES),-skip '$(LONG_RUNS)' $(LONGEST) $(call packages_except,$(STATIC) $(SLOW) $(LONGEST)))

test-full: ## run the slow suites (binary, browser, upgrades, installation, real peers) and the race detector
	@./.ci/deps full
	@failed=0; \
	$(MAKE) --no-print-directory -k -j2 test-external test-peers || failed=1; \
	$(MAKE) --no-print-directory -k test-long test-race || failed=1; \
	exit $$failed

test-stress: ## beside busy processors, run test STRESS_RUNS times (10) and test-full STRESS_FULL_RUNS times (2)
	test/stress $(or $(STRESS_RUNS),10) $(MAKE) --no-print-directory test
	test/stress $(or $(STRESS_FULL_RUNS),2) $(MAKE) --no-print-directory test-full

test-long:
	$(GO_TEST) -run '$(LONG_RUNS)' ./test/simulation ./warehouse ./mq/internal/table

test-peers:
	test/peers/patroni
	test/peers/discovery

test-external:
	$(GO_TEST) -p 2 $(EXTERNAL)
	cd test/oidc && $(GO_TEST) ./...

# Other targets run these, and they cost minutes with the race detector. One seed of the simulation has every workload
# and fault, TestSoakEverythingOverFaults is the same test on the real clock, and the diffs use one goroutine.
# The test of tombstones needs a sync interval so short that nats-server's timer races with the opening of the store.
WITHOUT_RACE := $(LONG_RUNS)|^TestApplyOmitsDiffs|^TestTheLastMessageOutlivesTheFiles
test-race:
	$(GO_TEST_RACE) -skip '$(WITHOUT_RACE)' -p $(call processors_plus,1) $(LONGEST) $(call packages_except,$(STATIC) $(SEQUENTIAL) $(EXTERNAL) $(LONGEST))

test-alone: ## run the tests of PACKAGES with the race detector, one package at a time
	$(GO_TEST_RACE) -p 1 $(PACKAGES)

test-short: test

pictures: PICTURES ?= bin/pictures
pictures: build ## take screenshots of every portal page of the demo, into PICTURES (default bin/pictures), and update docs/pictures
	@mkdir -p $(PICTURES)
	PICTURES=$(abspath $(PICTURES)) $(GO) test -count=1 -timeout $(TEST_TIMEOUT) -tags nomsgpack,pictures -run TestPictures ./portal $(TESTFLAGS)
	$(if $(TESTFLAGS),,for name in overview trace; do cp $(PICTURES)/$$name-wide.png docs/pictures/$$name.png || exit; done)

fuzz: ## run every fuzz target for FUZZTIME (default 20s)
	@./.ci/fuzz $(or $(FUZZTIME),20s)

bench: ## speed and memory beside etcd, JetStream, RabbitMQ and other peers, as ratios
	@$(if $(filter -base -base=%,$(BENCH)),,./.ci/deps bench)
	$(GO) run -ldflags '$(LDFLAGS)' ./test/bench $(BENCH)

soak: ## simulation seeds, kill -9 loops, frozen leaders and partitions for SOAK_TIME (default 10m)
	NEKOQ_SOAK=$(SOAK_TIME) $(GO_TEST_RACE) -timeout 0 -run 'Soak' -v $(or $(PACKAGES),./test/simulation ./test/binary ./warehouse ./test/amqp ./test/pipelines ./pipelines/internal/file)

lint lint-go: export GOGC := 400
lint lint-go: export GOMEMLIMIT := 4GiB
lint-go:
	$(GO) vet -tags nomsgpack,pictures ./...
	$(GO) tool staticcheck -tags nomsgpack,pictures ./...

lint: verify-fmt lint-go ## static checks: gofumpt, vet, staticcheck, architecture, compatibility, ESLint, Ruff, mypy, shellcheck
	@./.ci/deps lint
	$(GO_TEST) $(STATIC)
	portal/lint
	client/typescript/lint
	test/traces/testdata/node/lint
	test/amqp/testdata/node/lint
	test/mqtt/testdata/node/lint
	.ci/lint-python
	shellcheck $$(git grep -lE '^#!(/usr/bin/env ba|/bin/(ba)?)sh' -- .ci client deploy portal test ':!*.go')

fix: fix-fmt fix-golden ## format the code and regenerate the references

verify-fmt:
	@bad=$$($(GO) tool gofumpt -l $$(git ls-files '*.go' | grep -v '[.]pb[.]')); if [ -n "$$bad" ]; then echo "not formatted (run make fix-fmt):"; echo "$$bad"; exit 1; fi

fix-fmt: ## format with gofumpt
	$(GO) tool gofumpt -w $$(git ls-files '*.go' | grep -v '[.]pb[.]')

fix-golden: ## regenerate golden files and references (CLI, settings, errors, permissions, OpenAPI)
	$(GO) test ./services/errs ./configs/... ./cmd/nekoq/internal/cli ./server -update
	$(GO) test ./test/sdk/typegen -update
	$(GO) test $$(git grep -l 'formats[.]Check(' | xargs -n1 dirname | sed 's|^|./|') -run TestFormats -update

clean: ## remove bin/ and dist/
	rm -rf bin dist
