"""Access to Open vSwitch: OVSDB, OpenFlow, and the flow pipeline that all features share."""
