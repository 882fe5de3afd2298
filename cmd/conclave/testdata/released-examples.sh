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

# docs/guides/aws.md
conclave class create stable --from standard --rotate-every 0
conclave key create shop/index --algorithm hmac-sha256 --class stable
conclave key create shop/mac --algorithm hmac-sha256
conclave key rotate shop/mac
conclave key set-class shop/mac stable --reason "its MACs are an index"
conclave key set-primary shop/mac --version 1
conclave key list --due-within 30d --algorithm hmac-sha256,hmac-sha384,hmac-sha512
