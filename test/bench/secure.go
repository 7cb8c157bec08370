package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
)

const secureMethod = "Secure: TLS 1.3 for clients and mutual TLS between nodes, with ECDSA P-256 certificates. " +
	"Clients log in before the counted time, as a user whose permissions cover only some keys, subjects and queues. " +
	"NekoQ is set up with cluster init and join. etcd uses its default simple tokens, which need no signature check."

// measureSecureClients measures the rows of the part "clients" with and without TLS and authentication.
func (s *settings) measureSecureClients(ctx context.Context) error {
	if s.parts["clients"] {
		return nil // that part has printed both tables from the same rounds
	}
	return s.measureStandardClients(ctx)
}

// security holds the certificate of the peers' servers, and the user who generates the load.
type security struct {
	certificate
	login login
}

func newSecurity(dir string) (*security, error) {
	cert, err := makeCertificate(dir)
	return &security{cert, login{&tls.Config{RootCAs: cert.roots, MinVersion: tls.VersionTLS13}, "bench", rand.Text()}}, err
}

// startSecureNekoq forms a cluster as an operator does. Its client acts as root.
func startSecureNekoq(ctx context.Context, o process.Options) (*nekoqSide, error) {
	o.Set = append([]string{"telemetry.log_level=warn", "cluster.catch_up_hold=0s"}, o.Set...)
	return startNekoqWith(ctx, o, (*nekoqSide).initAndJoin)
}

func (s *nekoqSide) initAndJoin(ctx context.Context) error {
	first := s.nodes[0]
	out, err := first.Enter(ctx, "init", "--nodes", strconv.Itoa(len(s.nodes)))
	if err != nil {
		return err
	}
	var created struct {
		RootToken string          `json:"root_token"`
		Join      []trust.Invited `json:"join"`
	}
	if err := json.Unmarshal(out, &created); err != nil {
		return err
	}

	authority, err := os.ReadFile(filepath.Join(first.Dir, trust.Folder, trust.AuthorityFile))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)

	for i, n := range s.nodes {
		n.TLS, n.Token = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}, created.RootToken
		if i > 0 {
			if _, err := n.Enter(ctx, "join", created.Join[i-1].Token); err != nil {
				return err
			}
		}
		if err := n.Start(); err != nil {
			return err
		}
		if err := n.Ready(ctx, time.Minute); err != nil {
			return err
		}
	}

	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		members, err := first.Get(ctx, "/v1/system/cluster")
		if err == nil && strings.Count(string(members), `"role":"voter"`) != len(s.nodes) {
			err = fmt.Errorf("not all nodes vote: %s", members)
		}
		return err
	})
}

// addUser creates the user who generates the load, and returns an API token.
func (s *nekoqSide) addUser(ctx context.Context, l login) (string, error) {
	rules := []string{"allow read,write key/bench/*"}
	for _, name := range []string{"topic/orders", "queue/orders", "topic/" + workStream, "queue/" + workConsumer} {
		rules = append(rules, "allow admin,read,write "+name)
	}
	if _, err := client.Call(ctx, s.c, &api.SetRole, &api.SetRoleRequest{Role: l.user, Rules: rules}); err != nil {
		return "", err
	}
	return s.createUserWithToken(ctx, l.user, l.password)
}

func (c *security) etcdFlags() []string {
	return []string{
		"--cert-file", c.certFile, "--key-file", c.keyFile,
		"--peer-cert-file", c.certFile, "--peer-key-file", c.keyFile, "--peer-trusted-ca-file", c.caFile, "--peer-client-cert-auth",
	}
}

func (s *etcdSide) enableAuthentication(ctx context.Context, l login) error {
	c := s.clients[0]
	if _, err := c.UserAdd(ctx, "root", rand.Text()); err != nil {
		return err
	}
	if _, err := c.UserGrantRole(ctx, "root", "root"); err != nil {
		return err
	}

	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	if _, err := c.RoleAdd(ctx, l.user); err != nil {
		return err
	}
	if _, err := c.RoleGrantPermission(ctx, l.user, "bench/", clientv3.GetPrefixRangeEnd("bench/"), readWrite); err != nil {
		return err
	}
	if _, err := c.UserAdd(ctx, l.user, l.password); err != nil {
		return err
	}
	if _, err := c.UserGrantRole(ctx, l.user, l.user); err != nil {
		return err
	}

	_, err := c.AuthEnable(ctx)
	return err
}

// checkRestricted verifies that the server enforces the permissions of the user.
func (s *etcdAPISide) checkRestricted(ctx context.Context) error {
	if _, err := s.clients[0].Put(ctx, "other", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return errors.Join(errors.New("a put beyond the user's permissions was not denied"), err)
	}
	return nil
}

// natsConfig returns the additions to the top level of a nats-server's configuration, and to its cluster
// block. Routes with TLS always verify both certificates.
func (c *security) natsConfig() (server, cluster string) {
	cluster = fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, timeout: 10 }\n", c.certFile, c.keyFile, c.caFile)
	permissions := fmt.Sprintf(`publish: ["orders.>", "$JS.API.STREAM.*.%s", "$JS.API.CONSUMER.>", "$JS.ACK.>"], subscribe: "_INBOX.>"`, workStream)
	user := fmt.Sprintf("user: %q, password: %q, permissions: { %s }", c.login.user, c.login.password, permissions)
	return cluster + "authorization { users: [{ " + user + " }] }\n", cluster
}

func (c *security) configureRabbitMQ(o *process.RabbitMQOptions) error {
	o.TLS = true
	o.Config = []string{
		"ssl_options.cacertfile = " + c.caFile, "ssl_options.certfile = " + c.certFile, "ssl_options.keyfile = " + c.keyFile,
		"default_user = " + c.login.user, "default_pass = " + c.login.password, "default_user_tags.administrator = false",
	}
	for _, action := range []string{"configure", "read", "write"} {
		o.Config = append(o.Config, "default_permissions."+action+" = ^(orders|amq.default)$")
	}

	path := filepath.Join(o.Dir, "distribution.config")
	o.ErlangFlags = "-proto_dist inet_tls -ssl_dist_optfile " + path
	both := fmt.Sprintf("{cacertfile, %q}, {certfile, %q}, {keyfile, %q}, {verify, verify_peer}", c.caFile, c.certFile, c.keyFile)
	return os.WriteFile(path, fmt.Appendf(nil, "[{server, [%s, {fail_if_no_peer_cert, true}]}, {client, [%[1]s]}].\n", both), 0o600)
}
