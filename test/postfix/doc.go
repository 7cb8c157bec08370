// Package postfix tests the email of the built binary with Debian's Postfix, which listens on loopback and
// delivers only to its own mailboxes. The tests need root. Test code only.
package postfix
