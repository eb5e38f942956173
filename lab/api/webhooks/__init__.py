"""Clients for admission and conversion webhooks.

    configurations   matches writes to configured webhooks
    caller           the HTTPS call, with kube-apiserver's error messages
    review           builds AdmissionReview requests and parses responses
    admission        runs mutating webhooks, then validating ones
    conversion       converts between versions with ConversionReview

Unlike in a real cluster, writes by built-in controllers bypass webhooks.
"""
