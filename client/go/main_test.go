package omma_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"log"
	"net"
	"os"
	"os/exec"
	"reflect"
	"testing"
	"time"

	"omma"
)

// The examples and some tests share a real server.
var (
	endpoint string
	client   *omma.Client
	ctx      = context.Background()
)

func TestMain(m *testing.M) {
	data := must(os.MkdirTemp("", "omma"))
	defer os.RemoveAll(data)
	addresses := freeAddresses(2)
	server := exec.Command(cmp.Or(os.Getenv("OMMA_BINARY"), "../../target/debug/omma"), "serve", "--data", data,
		"--listen", addresses[0], "--http", addresses[1], "--log", "error", "--exit-on-stdin-eof")
	server.Stderr = os.Stderr
	stdin := must(server.StdinPipe())
	stdout := must(server.StdoutPipe())
	if err := server.Start(); err != nil {
		log.Panicf("build omma, or set OMMA_BINARY: %v", err)
	}
	defer server.Wait()
	defer stdin.Close()

	must(bufio.NewReader(stdout).ReadString('\n'))
	endpoint = "http://" + addresses[0]
	client = must(omma.NewClient(endpoint, omma.WithTimeout(2*time.Minute)))
	defer client.Close()
	m.Run()
}

func freeAddresses(count int) (addresses []string) {
	for range count {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}

func photo(name string) []byte {
	return must(os.ReadFile("../../integration-tests/tests/cluster/real_models/" + name + ".jpg"))
}

// newShop creates a collection with a cat, a cup and a rocket, which cost 10, 20 and 30.
func newShop(name string) *omma.Collection {
	shop := client.Collection(name)
	must(shop.Create(ctx, nil))
	for id, price := range map[string]int{"cat": 10, "cup": 20, "rocket": 30} {
		must(shop.Upsert(ctx, omma.NewImage{ID: id, Content: photo(id), Attributes: omma.Attributes{"price": price}}))
	}
	return shop
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func assertEqual[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func assertErrorIs(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got the error %v, want %v", got, want)
	}
}
