"""Flow records: who talked to whom, their forms on the wire, and the questions that can be asked of them."""
