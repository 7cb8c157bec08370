# `make help` lists the targets.
SHELL := /bin/bash
GO ?= go
BIN := bin/nekoq
TEST_TIMEOUT ?= 45m
SOAK_TIME ?= 10m
# The binary reads its version from Go's build information, unless VERSION is set.
LDFLAGS := $(if $(VERSION),-X nekoq/server.version=$(VERSION))

export GOTOOLCHAIN := $(shell GO='$(GO)' GOTOOLCHAIN='$(GOTOOLCHAIN)' deploy/toolchain.sh)

# These packages take longer to optimise than to run. The generated SQL parser reads only the statements in a
# binary log, not its rows, and only tests use the others.
UNOPTIMISED := github.com/pingcap/tidb/pkg/parser \
	github.com/chromedp/... github.com/evanw/esbuild/... github.com/hashicorp/consul/api github.com/twmb/franz-go/pkg/kfake \
	$(addprefix nekoq/test/,amqp binary client coordination etcd hosts install manual migrate mqtt pipelines recovery sdk simulation traces workloads)

# All targets use the same flags, so they share one build cache, also with other clones (-trimpath). Builds are
# quicker without gin's MessagePack codec and without debug information, and the race detector would spend
# minutes inside bcrypt. Exempt no package that allocates small objects: the detector would miss those
# allocations, and report races with the previous owner of the memory.
export CGO_ENABLED ?= 0
BUILD_FLAGS := -trimpath -tags=nomsgpack -gcflags=all=-dwarf=false \
	$(foreach package,$(UNOPTIMISED),'-gcflags=$(package)=-dwarf=false -N -l') \
	-gcflags=golang.org/x/crypto/blowfish=-race=false
export GOFLAGS := $(BUILD_FLAGS) $(filter-out $(BUILD_FLAGS),$(shell $(GO) env GOFLAGS))
# With GOGC, the compiler and the linker collect less garbage.
GO_BUILD = GOGC=400 GOMEMLIMIT=1500MiB $(GO) build -buildvcs=auto -ldflags '-w $(LDFLAGS)' $(MEASURE)
MEASURE = $(if $(TEST_CPU_LOG),-toolexec '"$(CURDIR)/test/measure"')
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.DEFAULT_GOAL := help
.PHONY: help build run test test-alone test-short test-stress fuzz pictures bench soak lint fix verify-fmt fix-fmt verify-golden fix-golden deps clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  %-14s %s\n", $$1, $$2}'
	@echo 'Each part of .ci/run and release-check is also a target test-PART; see docs/contribute/testing.md.'

.PHONY: install dist module site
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

site: ## write the manual as static web pages into bin/site
	rm -rf bin/site
	$(GO) run ./portal/site bin/site

deps: ## install the programs that release-check and lint need (Debian, as root or with sudo)
	@./.ci/deps $(or $(DEPS),full lint)

# Each name is a target test-NAME. test/suite/suites.go selects their tests, and docs/contribute/testing.md describes them.
CI_PARTS := slow smoke race-core upgrade
RACE_PARTS := race-server race-messaging race-rest
EXTERNAL_PARTS := binary faults releases older-releases services differential migrate sdk browser manual install oidc postfix alertmanager
RELEASE_PARTS := $(EXTERNAL_PARTS) pictures peers long seeds soak $(RACE_PARTS) platforms arm64
ALL_PARTS := $(CI_PARTS) static $(RELEASE_PARTS)
UNKNOWN_PARTS = $(filter-out $(ALL_PARTS),$(PARTS))

run_suite = $(GO) run ./test/suite $(1) -timeout $(TEST_TIMEOUT) $(TESTFLAGS)
# For packages that the user names. lint runs vet.
GO_TEST := $(GO) test -toolexec 'env GOGC=400' -vet=off -parallel 4 -timeout $(TEST_TIMEOUT) $(TESTFLAGS)
GO_TEST_RACE := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(GO_TEST) -count=1 -race

CHECKS := test $(addprefix test-,$(ALL_PARTS)) test-full test-external test-race test-alone release-check skipped-tests last-release lint lint-go
# On a disk that the linker keeps busy, one fsync can outlast the election timeout of a test cluster.
$(CHECKS): export TMPDIR := $(shell test/tmpdir)
.PHONY: $(CHECKS)

test: ## run the unit, cluster and listener tests and the simulation, or those of PACKAGES; needs only Go
ifdef PACKAGES
	$(GO_TEST) -count=1 -short $(PACKAGES)
else
	$(call run_suite,unit)
endif

release-check: ## run all that .ci/run leaves out, part by part, or only PARTS (docs/contribute/testing.md)
	$(if $(UNKNOWN_PARTS),$(error unknown part "$(UNKNOWN_PARTS)"; set PARTS to some of: $(RELEASE_PARTS)))
	@./.ci/release-check $(or $(PARTS),$(RELEASE_PARTS))

$(addprefix test-,$(filter-out pictures peers platforms,$(ALL_PARTS))): test-%:
	$(call run_suite,$*)

# test-slow runs the tests that a whole, usually cached, run of make test has skipped.
test-slow: skipped-tests
skipped-tests:
	TEST_CPU_LOG= $(GO) run ./test/suite unit -timeout $(TEST_TIMEOUT)

test-pictures: build
	@mkdir -p bin/pictures
	PICTURES='$(CURDIR)/bin/pictures' $(call run_suite,pictures) -warm-up 30s -pages overview,trace,run,command

test-peers:
	test/peers/patroni
	test/peers/discovery

test-platforms:
	GO='$(GO)' test/platforms $(PLATFORMS)

last-release test-upgrade: export TEST_QUICK_RELEASE := 1
last-release:
	$(GO) run ./test/release/build

test-full: ## run the tests of .ci/run and of release-check, without lint
	@./.ci/release-check $(CI_PARTS) $(RELEASE_PARTS)

test-external: $(addprefix test-,smoke upgrade $(EXTERNAL_PARTS))

test-race: $(addprefix test-,race-core $(RACE_PARTS))

test-stress: ## beside busy processors, run test STRESS_RUNS times (10) and test-full STRESS_FULL_RUNS times (2)
	test/stress $(or $(STRESS_RUNS),10) $(MAKE) --no-print-directory test-uncached
	test/stress $(or $(STRESS_FULL_RUNS),2) $(MAKE) --no-print-directory test-full

.PHONY: test-uncached
test-uncached: override TESTFLAGS += -count=1
test-uncached: test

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
	NEKOQ_SOAK=$(SOAK_TIME) $(GO_TEST_RACE) -timeout 0 -run 'Soak' -v $(TESTFLAGS) $(or $(PACKAGES),./test/simulation ./test/binary ./warehouse ./test/amqp ./test/pipelines ./pipelines/internal/file)

lint lint-go: export GOGC := 400
lint lint-go: export GOMEMLIMIT := 4GiB
lint-go:
	$(GO) vet -toolexec '"$(CURDIR)/test/toolexec"' -tags nomsgpack,pictures ./...
	$(GO) tool staticcheck -tags nomsgpack,pictures ./...

lint: verify-fmt lint-go test-static ## static checks: gofumpt, vet, staticcheck, architecture, compatibility, ESLint, Ruff, mypy, shellcheck
	@./.ci/deps lint
	portal/lint
	client/typescript/lint
	test/traces/testdata/node/lint
	test/amqp/testdata/node/lint
	test/mqtt/testdata/node/lint
	test/bench/testdata/node/lint
	.ci/lint-python
	shellcheck $$(git grep -lE '^#!(/usr/bin/env ba|/bin/(ba)?)sh' -- .ci client deploy portal test ':!*.go')

fix: fix-fmt fix-golden ## format the code and regenerate the references

verify-fmt:
	@bad=$$($(GO) tool gofumpt -l $$(git ls-files '*.go' | grep -v '[.]pb[.]')) || exit; if [ -n "$$bad" ]; then echo "not formatted (run make fix-fmt):"; echo "$$bad"; exit 1; fi

fix-fmt: ## format with gofumpt
	$(GO) tool gofumpt -w $$(git ls-files '*.go' | grep -v '[.]pb[.]')

fix-golden: ## regenerate golden files and references (CLI, settings, errors, permissions, OpenAPI)
	$(GO) test ./services/errs ./configs/... ./cmd/nekoq/internal/cli ./server -update
	$(GO) test ./test/sdk/typegen -update
	$(GO) test $$(git grep -l 'formats[.]Check(' | xargs -n1 dirname | sed 's|^|./|') -run TestFormats -update

clean: ## remove bin/ and dist/
	rm -rf bin dist
