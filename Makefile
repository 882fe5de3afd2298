# The usual entry points. Each calls a script, which describes its options in its first lines. ARGS is passed on:
#
#   make test ARGS=all
#   make release ARGS=--trial

.PHONY: build test generate lint release

build:
	go build $(ARGS) ./cmd/conclave

test:
	./scripts/test.sh $(ARGS)

generate:
	./scripts/generate.sh

lint:
	./scripts/test.sh format vet lint workflows

release:
	./scripts/release.sh $(ARGS)
