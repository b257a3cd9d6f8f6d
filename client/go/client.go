// Package omma is the Go client of Omma, a search engine for pictures.
//
// A [Client] is a connection to a cluster, and a [Collection] stores, changes and finds images. Both are safe for
// concurrent use. A read sees every write that was acknowledged before it began.
//
// Calls are retried until their deadline, and a retried write has no second effect. Failures are of the type [*Error];
// compare them with a [Reason] by [errors.Is]. All other calls and options of the API are in the generated package
// [omma/ommav1]: see [Client.Conn].
package omma

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// The default of the coordinator's --max-message-bytes.
const maxMessageBytes = 32 << 20

// A Client is a connection to a cluster. One is enough for a program.
type Client struct {
	conn    *grpc.ClientConn
	timeout time.Duration
	// Until a server was reached, a wrong endpoint is more likely than a restart.
	reached atomic.Bool
}

// An Option configures [NewClient].
type Option func(*settings)

type settings struct {
	key     string
	tls     *tls.Config
	timeout time.Duration
	dial    []grpc.DialOption
}

// WithAPIKey sends an API key or a token with each call.
func WithAPIKey(key string) Option { return func(s *settings) { s.key = key } }

// WithTLS configures the connection to an https endpoint, as for a private certificate authority or a client certificate.
func WithTLS(config *tls.Config) Option { return func(s *settings) { s.tls = config } }

// WithTimeout sets the time for a call and its retries if its context has no deadline. The default is 30 seconds.
func WithTimeout(timeout time.Duration) Option { return func(s *settings) { s.timeout = timeout } }

// WithDialOptions passes options to gRPC, such as a handler for traces. They win over the client's own.
func WithDialOptions(options ...grpc.DialOption) Option {
	return func(s *settings) { s.dial = append(s.dial, options...) }
}

// NewClient returns a client for a coordinator's gRPC port, such as "http://127.0.0.1:7700", or "https://…" for TLS.
// It connects at the first call. If the host has several addresses, they take turns.
func NewClient(endpoint string, options ...Option) (*Client, error) {
	s := settings{timeout: 30 * time.Second}
	for _, option := range options {
		option(&s)
	}
	to, err := url.Parse(endpoint)
	if err != nil || to.Hostname() == "" || (to.Scheme != "http" && to.Scheme != "https") {
		return nil, invalid("the endpoint %q must have the form http://HOST:PORT or https://HOST:PORT", endpoint)
	}
	security, port := credentials.NewTLS(s.tls), "443"
	if to.Scheme == "http" {
		if s.tls != nil {
			return nil, invalid("WithTLS needs an endpoint that begins with https://")
		}
		security, port = insecure.NewCredentials(), "80"
	}
	// gRPC's own pauses between connections grow to two minutes, which is longer than a call waits.
	reconnect := backoff.Config{BaseDelay: minPause, Multiplier: 2, Jitter: 0.2, MaxDelay: maxPause}
	client := &Client{timeout: s.timeout}
	dial := []grpc.DialOption{
		grpc.WithTransportCredentials(security),
		grpc.WithChainUnaryInterceptor(client.intercept),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 10 * time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
	}
	if key := strings.TrimSpace(s.key); key != "" {
		dial = append(dial, grpc.WithPerRPCCredentials(bearer(key)))
	}
	target := "dns:///" + net.JoinHostPort(to.Hostname(), cmp.Or(to.Port(), port))
	if client.conn, err = grpc.NewClient(target, append(dial, s.dial...)...); err != nil {
		return nil, invalid("%v", err)
	}
	return client, nil
}

// Close ends the connection, and all calls on it.
func (c *Client) Close() error { return c.conn.Close() }

// Conn returns the connection for the stubs of [omma/ommav1]. All their calls have the client's credentials. Those without
// streams also get its timeout, retries and errors, and a request id unless they have one.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

type bearer string

func (key bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(key)}, nil
}

// The endpoint's scheme decides: on loopback or behind a service mesh, keys travel without TLS.
func (bearer) RequireTransportSecurity() bool { return false }
