apiVersion: v2
name: holdfast
description: A highly available lock server that speaks the Redis protocol
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.27.0-0"
keywords: [distributed-lock, raft, redis]
