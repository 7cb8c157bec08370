package natsserver

import "crypto/sha256"

// Hash returns the short name that the server derives from a text: the Raft peer ID of a server's name, and
// the subject token of an MQTT client ID.
func Hash(text string) string {
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(text))
	key := sum[:8]
	for i, b := range key {
		key[i] = digits[int(b)%len(digits)]
	}
	return string(key)
}
