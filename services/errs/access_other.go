//go:build !unix

package errs

import "io/fs"

func ownerOf(fs.FileInfo) (uid int, known bool) { return 0, false }
