#!/usr/bin/env bash
# Logs in with kcat, produces the input and consumes it again. See ../README.md.
set -euo pipefail
broker=$1 mechanism=$2 topic=$3
kcat=(timeout 60 kcat -b "$broker" -X ssl.ca.location=ca.crt -X ssl.endpoint.identification.algorithm=https)
sasl=(-X security.protocol=SASL_SSL -X "sasl.mechanism=$mechanism")
case $mechanism in
SSL) kcat+=(-X security.protocol=SSL -X ssl.certificate.location=alice.crt -X ssl.key.location=alice.key) ;;
OAUTHBEARER) kcat+=("${sasl[@]}" -X enable.sasl.oauthbearer.unsecure.jwt=true -X sasl.oauthbearer.config=principal=alice) ;;
*) kcat+=("${sasl[@]}" -X sasl.username=alice -X "sasl.password=$(cat password)") ;;
esac
"${kcat[@]}" -P -t "$topic"
"${kcat[@]}" -X auto.offset.reset=earliest -e -G "$topic" "$topic"
