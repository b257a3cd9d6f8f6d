apiVersion: v2
name: omma
description: A distributed image search engine.
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.28.0-0"
keywords: [image-search, vector-search, raft, grpc]
annotations:
  artifacthub.io/license: Apache-2.0
