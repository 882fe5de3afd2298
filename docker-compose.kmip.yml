# Publishes the nodes' KMIP ports on the host's loopback. scripts/compose.sh adds this file when CONCLAVE_KMIP_PORT is set.

services:
  n1:
    ports: ["127.0.0.1:${CONCLAVE_KMIP_PORT_N1:-5696}:5696"]
  n2:
    ports: ["127.0.0.1:${CONCLAVE_KMIP_PORT_N2:-5697}:5696"]
  n3:
    ports: ["127.0.0.1:${CONCLAVE_KMIP_PORT_N3:-5698}:5696"]
