# Google Kubernetes Engine, without Dataplane V2.
trafficEncapMode: noEncap
cni: {hostBinPath: /home/kubernetes/bin}
