# Examples of the last release that today's manual writes differently, and that still work. See README.md.
# Each line is one command. They run in order on the cluster of "conclave dev", after the quick start and the README.
. ~/.local/state/conclave/dev/env.sh

# docs/operations/upgrade.md
conclave level show
conclave level raise

# docs/guides/manage-keys.md
conclave class create cards --from standard --rotate-every 90d --originator-period 1y --protect-in-use 90d --algorithm aes-256-gcm
conclave class update cards --min-destroy-wait 30d --dry-run
conclave key create pan --algorithm aes-256-gcm --class cards --description "card numbers"
conclave key create cards/pan --algorithm aes-256-gcm
conclave key rotate cards/pan
conclave key sign-off cards/pan --below 2 --dry-run
conclave key sign-off cards/pan --below 2 --reason re-encrypted
conclave bulk retire --prefix cards/ --finished --reason re-encrypted --yes
conclave bulk retire --prefix cards/ --finished --destroy --reason re-encrypted --yes

# docs/guides/storage.md
KEY=stored/old
conclave key create $KEY --algorithm aes-256-gcm
conclave class create storage --from standard --protect-in-use 90d
conclave key set-class $KEY storage
conclave key deactivate $KEY --reason re-encrypted --yes
conclave key destroy $KEY --override-in-use --reason re-encrypted
