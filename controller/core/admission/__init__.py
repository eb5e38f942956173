"""Shared code for the admission checks on Antrea's custom resources that a schema cannot express.

    kube-apiserver ──AdmissionReview──▶ apiserver.admission ──▶ a feature's rule ──▶ Verdict
                                                                    ▲
                      watches of the custom resources ──▶ tables ───┘

Each feature's package has its own rules. A rule is a pure function of the new and old objects, the user and
the cached cluster state; it returns an error message or None. The messages match Antrea v2.7's, because tests
and users' scripts depend on them.

To add a kind, write its structs (apis.gojson.GoStruct), its rule and, if the rule reads other objects, a
``Table``. Then add its path to the feature's ``webhooks``.
"""
