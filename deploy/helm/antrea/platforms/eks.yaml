# Amazon EKS with the VPC CNI plugin.
trafficEncapMode: networkPolicyOnly
agent: {antreaAgent: {extraEnv: {ANTREA_CLOUD_EKS: "true"}}}
