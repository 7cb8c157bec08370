package disk

import (
	"io/fs"
	"path/filepath"
	"syscall"
)

// Used returns the bytes that all files take on a directory's file system, or 0 if that is unknown.
func Used(dir string) int64 {
	var st syscall.Statfs_t
	if syscall.Statfs(dir, &st) != nil {
		return 0
	}
	return int64(st.Blocks-st.Bfree) * int64(st.Bsize) // Bavail would count the blocks that are kept for root
}

// TreeBytes returns the bytes that the files below dir take on the file system of dataDir. A file with several
// links counts once, and what cannot be read counts as nothing.
func TreeBytes(dir, dataDir string) (bytes int64) {
	var home syscall.Stat_t
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil || syscall.Stat(dataDir, &home) != nil {
		return 0
	}

	linked := map[uint64]bool{} // by inode
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var st syscall.Stat_t
		if syscall.Lstat(path, &st) != nil || st.Dev != home.Dev || linked[st.Ino] {
			return nil
		}
		if st.Nlink > 1 {
			linked[st.Ino] = true
		}
		bytes += st.Blocks * statBlockBytes
		return nil
	})
	return bytes
}
