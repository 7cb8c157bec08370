package seal

import "slices"

// A cluster rotates its key in two phases, so that no node receives a value that it cannot decrypt. First
// every node calls Hold with the new key, and then Use. A caller that stores the keyring in a file saves
// it after each phase.

// Hold adds a key for decryption. It does not replace the active key until Use is called.
func (r *Keyring) Hold(k Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.keys, k) {
		r.keys = slices.Insert(slices.Clone(r.keys), 0, k)
	}
}

// Use makes the key with the given ID the active key. It returns ErrNoKey if the keyring lacks that key.
func (r *Keyring) Use(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.keys, func(k Key) bool { return k.ID() == id })
	if i < 0 {
		return ErrNoKey
	}
	k := r.keys[i]
	r.keys = append(slices.Delete(slices.Clone(r.keys), i, i+1), k)
	r.changed.Notify()
	return nil
}
