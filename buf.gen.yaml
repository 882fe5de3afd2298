version: v2
plugins:
  - local: ["go", "tool", "-modfile=scripts/tools/protoc-gen-go/go.mod", "protoc-gen-go"]
    out: .
    opt: paths=source_relative
  - local: ["go", "tool", "-modfile=scripts/tools/protoc-gen-go-grpc/go.mod", "protoc-gen-go-grpc"]
    out: .
    opt: paths=source_relative
  - local: ["go", "run", "./scripts/openapi", "go", "tool", "-modfile=scripts/tools/grpc-gateway/go.mod", "protoc-gen-openapiv3"]
    out: .
    opt: disable_default_errors=true
  - local: ["go", "run", "./scripts/sdk"]
    out: .
