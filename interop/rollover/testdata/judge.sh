# judge.sh NAME CREDENTIAL… runs one judge. Start it with the faketime command, which owns the library's shared memory:
# a server that is killed would leave its own behind.
set -euo pipefail

# Only the judges live in the past. Their clients and this script's tools do not load the library.
faketime=(env "LD_PRELOAD=$LD_PRELOAD")
unset LD_PRELOAD

# at COMMAND… runs a program at the time of the step.
at() { "${faketime[@]}" "$@"; }

# await PATTERN FILE polls a log. The shell of the test has the deadline.
await() { until grep -qsE "$1" "$2"; do sleep 0.005; done; }

# verdict TEXT ACCEPTED REVOKED prints which of the two phrases the text has.
verdict() {
  case $1 in
    *"$2"*) echo accepted ;;
    *"$3"*) echo revoked ;;
    *) echo "refused ${1//[$'\r\n']/ }" ;;
  esac
}

# Servers have a certificate of their own, because only their judgement of clients is tested.
[ -e server.crt ] || at openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 \
  -subj /CN=server -addext subjectAltName=IP:127.0.0.1 -keyout server.key -out server.crt

. "$(dirname "$0")/$1.sh" "${@:2}"
