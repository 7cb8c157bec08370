package owner

// Work is a stored definition with its owner.
type Work struct {
	Subject string // its kind and name, as in Notice
	Owner   Owner
}
