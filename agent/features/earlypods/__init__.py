"""Report the Pods that another CNI plugin started without Antrea. With CNI chaining, attach them."""
