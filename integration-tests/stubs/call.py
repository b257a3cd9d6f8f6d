"""Sends one request, and prints its response. The arguments are an address and a service config."""

import sys

import grpc
from omma.v1.image_service_pb2 import CountImagesRequest
from omma.v1.image_service_pb2_grpc import ImageServiceStub

with grpc.insecure_channel(sys.argv[1], [("grpc.service_config", sys.argv[2])]) as channel:
    print(ImageServiceStub(channel).CountImages(CountImagesRequest(collection="photos")))
