# copy_googleapis ROOT puts Google's definitions of the HTTP annotations where ROOT/buf.yaml expects them.
# An old release of grpc-gateway carries these files.
copy_googleapis() {
  local definitions
  definitions=$(go mod download -json github.com/grpc-ecosystem/grpc-gateway@v1.16.0 | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
  mkdir -p "$1/.cache/googleapis/google/api"
  cp -f "$definitions"/third_party/googleapis/google/api/{annotations,http}.proto "$1/.cache/googleapis/google/api/"
}
