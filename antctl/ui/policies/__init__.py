"""The UI that lists policies of all kinds in evaluation order."""
