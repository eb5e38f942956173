"""An in-memory Kubernetes API for a lab's kubectl, controller and agents.

    python -m lab.api --state-dir DIR [--listen ADDR:PORT]… [--listen-fd N]… [--cluster-cidr …]
                      [--service-cidr …] [--load DIR|FILE]… [--save DIR] [--no-scheduler]

    process            flags, sockets, shutdown              pki, credentials   keys, kubeconfigs
      └ cluster        assembles the components              journal            persistence
          ├ kinds/, custom/, validation/    per-kind rules, with kube-apiserver's messages
          │   ├ custom/worker               CEL, in a separate process
          │   └ schema/                     schemas of built-in kinds
          ├ admission, controllers/         admission plugins; controllers (run by reactor)
          ├ access/                         authentication and authorization
          ├ aggregation/                    APIServices
          ├ webhooks/                       admission and conversion webhooks
          ├ subresources, reviews, groupevents
          └ manifests                       loading and saving objects as files

apiserver.documents implements the REST verbs; apiserver.stores implements versions and watches.

The API behaves like kube-apiserver 1.33/1.34, with these exceptions:

- writes by built-in controllers, bindings, evictions and reviews bypass admission webhooks; matchPolicy
  Equivalent covers only custom resource versions;
- CEL rules in CRDs have the strings, math and optional extensions, but only `isCIDR` from Kubernetes'
  libraries (quantity, ip, cidr, url, regex, lists); `optionalOldSelf` is rejected;
- the storage version of a CRD with webhook conversion can change only while it has no objects;
- exec, attach, logs and port-forward return a Status that suggests `antrea-lab exec`;
- workloads except StatefulSets, quotas, priorities, storage, certificates and autoscaling are not served;
  the scheduler is round-robin and ignores resources;
- objects are JSON and YAML (built-in kinds also accept protobuf bodies);
- managedFields begin with an object's first server-side apply (see apiserver.documents.ownership);
- a watch from before a process restart gets 410 and must relist; versions never decrease.
"""
