// Sends one request that fails, and prints the error details. The arguments are an address and a service config.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	_ "google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"stubs/gen/omma/ommav1"
)

func main() {
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	conn, err := grpc.NewClient(os.Args[1], plain, grpc.WithDefaultServiceConfig(os.Args[2]))
	if err != nil {
		log.Fatal(err)
	}
	_, err = ommav1.NewImageServiceClient(conn).CountImages(context.Background(), &ommav1.CountImagesRequest{Collection: "absent"})
	fmt.Println(status.Convert(err).Details()...)
}
