"""Reports on `ovsAcceleration`, and follows restarts of Open vSwitch that change what it can do."""
