package seal

import (
	"bytes"
	"encoding/base64"
	"strings"

	"nekoq/services/errs"
)

// textPrefix precedes the base64 ciphertext in the output of SealText.
const textPrefix = "sealed:"

// SealText is Seal for a string field of a row, such as a webhook key. An empty string stays empty. old
// is the currently stored ciphertext. If it decrypts to plain, SealText returns it, so that the row does
// not change.
func (r *Keyring) SealText(purpose, plain, old string) (string, error) {
	if plain == "" {
		return "", nil
	}
	if oldPlain, err := r.OpenText(purpose, old); err == nil && oldPlain == plain {
		return old, nil
	}
	sealed, err := r.Seal(purpose, []byte(plain))
	if err != nil {
		return "", err
	}
	return textPrefix + base64.RawStdEncoding.EncodeToString(sealed), nil
}

// OpenText decrypts the output of SealText.
func (r *Keyring) OpenText(purpose, sealed string) (string, error) {
	if sealed == "" {
		return "", nil
	}
	raw, err := decodeText(sealed)
	if err != nil {
		return "", err
	}
	plain, err := r.Open(purpose, raw)
	return string(plain), err
}

// RenewText re-encrypts the output of SealText with the active key. It returns sealed unchanged if that
// is empty or already uses the active key.
func (r *Keyring) RenewText(purpose, sealed string) (string, error) {
	if raw, err := decodeText(sealed); sealed == "" || (err == nil && r.IsNewest(raw)) {
		return sealed, nil
	}
	plain, err := r.OpenText(purpose, sealed)
	if err != nil {
		return "", err
	}
	return r.SealText(purpose, plain, "")
}

// MayHoldText reports whether document may contain output of SealText, without decoding the document.
func MayHoldText(document []byte) bool { return bytes.Contains(document, []byte(textPrefix)) }

func decodeText(sealed string) ([]byte, error) {
	text, ok := strings.CutPrefix(sealed, textPrefix)
	raw, err := base64.RawStdEncoding.DecodeString(text)
	if !ok || err != nil {
		return nil, errs.New(errs.Corrupt, "this text was not encrypted with a cluster key")
	}
	return raw, nil
}
