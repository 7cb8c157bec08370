package access

import (
	"errors"

	"nekoq/services/errs"
	"nekoq/services/seal"
)

// Sealer encrypts (Seal) and decrypts (Open) secrets with the cluster key. IsNewest reports whether a
// value was encrypted with the newest key. seal.Keyring implements it.
type Sealer interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Open(purpose string, encrypted []byte) ([]byte, error)
	IsNewest(encrypted []byte) bool
}

// clusterKeys holds the keys that encrypt stored secrets. A node loads them after it has created the service.
type clusterKeys struct {
	keyring   Sealer      // nil without a cluster key
	inTransit func() bool // see UseKeyExchange; may be nil
}

// UseKeyExchange sets the function that reports whether the nodes are still passing on the first cluster key, as
// while a cluster is being secured. Call it before Lead.
func (s *Service) UseKeyExchange(inProgress func() bool) { s.clusterKeys.inTransit = inProgress }

// require returns the cluster keys, or an error if this node has none.
func (c *clusterKeys) require() (Sealer, error) {
	if c.keyring == nil {
		return nil, errs.New(errs.FailedPrecond, "this node has no cluster key, which is needed to encrypt secrets")
	}
	return c.keyring, nil
}

// exist reports whether this node can encrypt. The keyring of an insecure cluster is empty until it is given a key.
func (c *clusterKeys) exist() bool {
	if c.keyring == nil {
		return false
	}
	_, err := c.keyring.Seal("", nil)
	return !errors.Is(err, seal.ErrNoKey)
}

// errNoClusterKey wraps a failure to encrypt or decrypt.
func errNoClusterKey(err error) error {
	return errs.New(errs.FailedPrecond, "secrets are stored encrypted, and this node does not have the cluster key: %v", err).Wrap(err)
}
