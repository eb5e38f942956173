# Azure Kubernetes Service with Azure CNI.
trafficEncapMode: networkPolicyOnly
