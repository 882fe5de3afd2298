# Examples of the last release that today's manual writes differently, and that still work. See README.md.
# Each line is one command. They run in order on the cluster of "conclave dev", after the quick start and the README.
. ~/.local/state/conclave/dev/env.sh
