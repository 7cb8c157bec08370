package trust

import (
	"crypto/hpke"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/seal"
)

// keysPurpose is the HPKE info string, which binds the ciphertext to this use.
const keysPurpose = "nekoq cluster keys"

// HasKeys reports whether this node has the cluster keys that t names.
func (k *Keeper) HasKeys(t table.Trust) bool {
	ids := k.keyIDs()
	return (t.Key == "" || slices.Contains(ids, t.Key)) && (t.NextKey == "" || slices.Contains(ids, t.NextKey))
}

func (k *Keeper) keyIDs() (ids []string) {
	for _, key := range k.deps.Keys.Keys() {
		ids = append(ids, key.ID())
	}
	return ids
}

// KeyLines returns the cluster keys in their file format, one per line.
func (k *Keeper) KeyLines() string {
	var lines strings.Builder
	for _, key := range k.deps.Keys.Keys() {
		lines.WriteString(key.Format() + "\n")
	}
	return lines.String()
}

// Request returns a certificate request, which proves possession of this node's key.
func (k *Keeper) Request() ([]byte, error) {
	key, err := loadOrCreateKey(k.deps.Folder, keyFile)
	if err != nil {
		return nil, err
	}
	return pki.NewRequest(key)
}

// GiveKeys encrypts the cluster keys to the key in request with HPKE (RFC 9180), so that they can cross a
// plaintext connection. known is the expected pin of that key, or zero if the cluster is being secured
// and does not know it yet.
func (k *Keeper) GiveKeys(request []byte, known pki.Pin) ([]byte, error) {
	key, err := pki.ReadRequest(request)
	if err != nil {
		return nil, errs.New(errs.ProtocolViolation, "%s", err)
	}
	if pin, err := pki.PinOfKey(key); err != nil || (!known.IsZero() && pin != known) {
		return nil, errs.New(errs.Forbidden, "the request is for a key other than the node's")
	}
	if len(k.deps.Keys.Keys()) == 0 {
		return nil, errs.New(errs.Unavailable, "node %s has no cluster key yet", k.deps.NodeID)
	}

	public, err := key.ECDH()
	if err != nil {
		return nil, err
	}
	recipient, err := hpke.NewDHKEMPublicKey(public)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(recipient, hpke.HKDFSHA256(), hpke.ChaCha20Poly1305(), []byte(keysPurpose), []byte(k.KeyLines()))
}

// TakeKeys decrypts and stores the result of another node's GiveKeys. The keys are used for decryption at
// once, and for encryption when the cluster activates them.
func (k *Keeper) TakeKeys(sealed []byte) error {
	key, err := loadOrCreateKey(k.deps.Folder, keyFile)
	if err != nil {
		return err
	}
	private, err := key.ECDH()
	if err != nil {
		return err
	}
	recipient, err := hpke.NewDHKEMPrivateKey(private)
	if err != nil {
		return err
	}

	lines, err := hpke.Open(recipient, hpke.HKDFSHA256(), hpke.ChaCha20Poly1305(), []byte(keysPurpose), sealed)
	if err != nil {
		return errs.New(errs.ProtocolViolation, "the cluster keys received from another node cannot be decrypted").Wrap(err)
	}
	keys, err := seal.Parse(string(lines))
	if err != nil {
		return errs.New(errs.ProtocolViolation, "the cluster keys received from another node cannot be read: %v", err)
	}
	for _, key := range keys.Keys() {
		k.deps.Keys.Hold(key)
	}
	return k.saveKeys()
}

// NewKey generates a cluster key and returns its ID. The key is used for encryption only once all nodes have it.
func (k *Keeper) NewKey() (string, error) {
	if k.deps.Keys.Path() == "" {
		return "", errs.New(errs.FailedPrecond,
			"node %s gets its cluster keys from the settings (secrets.key, secrets.key_command); add the new key there on all nodes", k.deps.NodeID)
	}
	key := seal.NewKey()
	k.deps.Keys.Hold(key)
	return key.ID(), k.saveKeys()
}

// Reseal re-encrypts the CAs' private keys with the current cluster key, and reports whether any changed.
func (k *Keeper) Reseal(cluster string, t table.Trust) (table.Trust, bool, error) {
	next, changed := t, false
	next.Authorities = slices.Clone(t.Authorities)
	for i, a := range next.Authorities {
		if a.IsOutside() || k.deps.Keys.IsNewest(a.Key) {
			continue
		}
		plain, err := k.deps.Keys.Open(caKeyPurpose(cluster), a.Key)
		if err != nil {
			return t, false, err
		}
		if next.Authorities[i].Key, err = k.deps.Keys.Seal(caKeyPurpose(cluster), plain); err != nil {
			return t, false, err
		}
		changed = true
	}
	return next, changed, nil
}
