# NekoQ: what there is to run. `make help` lists it.
SHELL := /bin/bash
GO ?= go
BIN := bin/nekoq
TEST_TIMEOUT ?= 30m
SOAK_TIME ?= 10m
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -X nekoq/services/app.Version=$(VERSION)
export CGO_ENABLED ?= 1

.DEFAULT_GOAL := help
.PHONY: help build run test test-alone test-short fuzz pictures bench soak lint fix verify-fmt fix-fmt verify-golden fix-golden deps clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  %-14s %s\n", $$1, $$2}'

build: ## build bin/nekoq
	$(GO) build -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/nekoq

run: ## run LocalSwitch: one process, everything on, loopback only
	$(GO) run -ldflags '$(LDFLAGS)' ./cmd/nekoq serve

deps: ## install what the tests need from the system's packages (a C compiler for -race, etcdctl, etcd, Chromium)
	@./.ci/deps

# These take minutes with the race detector and have nothing for it: appliers are pure functions, which
# the tests of their services also run with it, and archtest reads source files.
WITHOUT_RACE := nekoq/services/archtest nekoq/mq/internal/table nekoq/warehouse/internal/table
# These wait much and take longest, so they begin first and the others fill the gaps.
LONGEST := nekoq/services/testkit/binary nekoq/warehouse/etcd nekoq/portal
# The compiler and the linker collect less garbage; the tests have the usual collector. lint has run vet.
# Tests wait much, so one more package runs than there are processors.
GO_TEST := GOGC=400 GORACE=atexit_sleep_ms=0 $(GO) test -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) -exec 'env -u GOGC' -vet=off -count=1 -timeout $(TEST_TIMEOUT)

# Nobody debugs these builds, and they are quicker without the information for it. The race detector
# would spend minutes inside the hashes of passwords.
test test-alone: export GOFLAGS := $(shell $(GO) env GOFLAGS) -gcflags=all=-dwarf=false \
	$(foreach hash,blowfish argon2,-gcflags=golang.org/x/crypto/$(hash)=-race=false)
test: deps ## run every test of a fresh machine: static checks, unit, replay, conformance, clusters, the built binary
	@GOGC=400 GOMEMLIMIT=4GiB $(MAKE) --no-print-directory lint
	cd services/testkit/oidc && $(GO_TEST) ./...
	failed=0; \
	$(GO_TEST) $(WITHOUT_RACE) || failed=1; \
	$(GO_TEST) -race $(LONGEST) $$($(GO) list ./... | grep -vxF $(addprefix -e ,$(WITHOUT_RACE) $(LONGEST))) || failed=1; \
	exit $$failed

test-alone: ## run the tests of PACKAGES with the race detector, one package at a time
	$(GO_TEST) -race -p 1 $(PACKAGES)

test-short: ## unit tests without the race detector
	$(GO) test -short -timeout 5m ./...

pictures: ## make pictures of every page of the portal, into the folder PICTURES (default bin/pictures)
	@mkdir -p $(or $(PICTURES),bin/pictures)
	PICTURES=$(abspath $(or $(PICTURES),bin/pictures)) $(GO) test -count=1 ./portal

fuzz: ## run every fuzz target for FUZZTIME (default 20s)
	@./.ci/fuzz $(or $(FUZZTIME),20s)

bench: ## speed and memory beside etcd, JetStream, RabbitMQ and other peers, as ratios
	@./.ci/deps bench
	$(GO) run -ldflags '$(LDFLAGS)' ./services/testkit/bench $(BENCH)

soak: ## kill -9 loops, frozen leaders and partitions for SOAK_TIME (default 10m)
	NEKOQ_SOAK=$(SOAK_TIME) $(GO) test -race -timeout 2h -run 'Soak' -v ./services/testkit/binary ./warehouse

lint: verify-fmt ## static checks: gofumpt, vet, staticcheck, architecture
	$(GO) vet ./...
	$(GO) tool staticcheck ./...

fix: fix-fmt fix-golden ## mend what the static checks can mend

verify-fmt:
	@bad=$$($(GO) tool gofumpt -l $$(git ls-files '*.go' | grep -v '[.]pb[.]')); if [ -n "$$bad" ]; then echo "not formatted (run make fix-fmt):"; echo "$$bad"; exit 1; fi

fix-fmt: ## format with gofumpt
	$(GO) tool gofumpt -w $$(git ls-files '*.go' | grep -v '[.]pb[.]')

fix-golden: ## rewrite golden files (help texts, OpenAPI, configuration reference)
	$(GO) test ./services/errs ./configs/... ./cmd/nekoq/... ./services/app -update
	$(GO) test $$(git grep -l 'formats[.]Check(' | xargs -n1 dirname | sed 's|^|./|') -run TestFormats -update

clean: ## remove what was built
	rm -rf bin
