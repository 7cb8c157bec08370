package access

import (
	"nekoq/services/errs"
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
	keyring Sealer // nil without a cluster key
}

// require returns the cluster keys, or an error if this node has none.
func (c *clusterKeys) require() (Sealer, error) {
	if c.keyring == nil {
		return nil, errs.New(errs.FailedPrecond, "this node has no cluster key, which is needed to encrypt secrets")
	}
	return c.keyring, nil
}

// errNoClusterKey wraps a failure to encrypt or decrypt.
func errNoClusterKey(err error) error {
	return errs.New(errs.FailedPrecond, "secrets are stored encrypted, and this node does not have the cluster key: %v", err).Wrap(err)
}
