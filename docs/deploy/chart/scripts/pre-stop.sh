#!/bin/bash
# An update can stop this pod while another one is down, so a ready node first waits until all members are online.
is_ready() { curl -fsm 2 http://127.0.0.1:9121/readyz || curl -fskm 2 https://127.0.0.1:9121/readyz; }
is_degraded() { holdfast status; (($? == 1)); }
while ((SECONDS < 270)) && is_ready && is_degraded; do sleep 1; done
# Meanwhile the Service stops sending new clients. DNS may also cache the old address of a restarted pod for 30 seconds.
# Two of these waits pass before the third pod stops, so clients can always reach one of three pods by its name.
sleep 15
