#!/bin/sh
# What ovs-monitor-ipsec calls in the place of strongSwan's command `ipsec`; daemons.py sets that up.
set -e

# `status` says nothing. Open vSwitch 3.1 misreads the names of UDP tunnels there, and would end those to all
# nodes whenever one node comes or goes. The agent ends what is outdated (negotiation.py).
[ "$1" = update ] || exit 0

# The monitor rewrites its files in place whenever OVSDB changes, also while strongSwan reads them: that gets
# copies. In them the two directions of a UDP tunnel have a request id each (xfrm.py), and the CA is loaded.
cd "$IPSEC_ROOT"
awk '
    /^conn / { out = /-out-[0-9]+$/ }
    out && /^ *reqid=/ { sub(/0$/, "1") }
    { print }
    /^ca / { print "    auto=add" }
' etc/ipsec.conf >next/ipsec.conf
cp etc/ipsec.secrets next
mv next/* .
/usr/lib/ipsec/stroke rereadsecrets
kill -HUP "$IPSEC_STARTER_PID"
