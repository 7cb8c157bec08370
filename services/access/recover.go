package access

import (
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// RecoveryFile is the file in a node's data directory that requests a new API token for root.
const RecoveryFile = "auth-recovery"

// NewRecovery generates an API token for root, and the content of the RecoveryFile for it. The token
// becomes valid once a majority of the nodes has that file.
func NewRecovery() (token, request string) {
	token, id, hash := credentials.NewToken()
	return token, id + "." + hex.EncodeToString(hash)
}

// WriteRecovery writes a request from NewRecovery to a node's data directory.
func WriteRecovery(dir, request string) error {
	if _, _, err := parseRecovery(request); err != nil {
		return err
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return errs.New(errs.NotFound, "%s is not a node's data directory", dir).Wrap(err)
	}
	return datafile.Replace(filepath.Join(dir, RecoveryFile), []byte(request+"\n"))
}

func parseRecovery(request string) (id string, hash []byte, err error) {
	id, digits, _ := strings.Cut(strings.TrimSpace(request), ".")
	hash, err = hex.DecodeString(digits)
	if err != nil || id == "" || len(hash) != len(credentials.HashSecret("")) {
		return "", nil, errs.New(errs.InvalidArgument,
			"this is not the value that `nekoq auth recover` printed on the first node; copy the whole line")
	}
	return id, hash, nil
}

// recoveryVoteInterval is how often a node repeats its vote to learn whether enough nodes have the same file.
const recoveryVoteInterval = 5 * time.Second

// UseFolder makes Run poll the data directory dir for a RecoveryFile and submit a vote for it. quorum
// returns the number of nodes in a majority, or 0 if this node has no vote.
func (s *Service) UseFolder(dir string, quorum func() int) {
	path, lastLogged, nextAttempt := filepath.Join(dir, RecoveryFile), "", time.Time{}
	s.pollRecovery = func(ctx context.Context) {
		text, err := os.ReadFile(path)
		now := s.clock.Now()
		if errors.Is(err, fs.ErrNotExist) || (string(text) == lastLogged && now.Before(nextAttempt)) {
			return
		}
		isNew := nextAttempt.IsZero() || string(text) != lastLogged
		nextAttempt = now.Add(recoveryVoteInterval)
		logOnce := func(log func(string, ...any), message string, args ...any) {
			if isNew {
				log(message, args...)
			}
			lastLogged = string(text)
		}

		var id string
		var hash []byte
		if err == nil {
			id, hash, err = parseRecovery(string(text))
		}
		if err != nil {
			logOnce(s.log.Error, "cannot read the root recovery file", "file", path, "error", err)
			return
		}

		need := quorum()
		if need == 0 {
			logOnce(s.log.Error, "a read replica has no vote in a root recovery; put the file on a majority of the voters", "file", path)
			return
		}

		vote := accesstable.Recovery{Node: s.store.replica().NodeID(), Token: id, Hash: hash, Need: uint64(need)}
		out, _, err := replica.SubmitFor[accesstable.Recovered](replica.AsNode(ctx, "recovery"),
			s.store.replica(), accesstable.KindRecover, &vote)
		if err != nil {
			return // Run retries, for example until there is a leader
		}
		if !out.Made {
			logOnce(s.log.Warn, "ROOT RECOVERY IN PROGRESS: a new token becomes valid once enough nodes have the same file",
				"file", path, "have", out.Have, "need", out.Need)
			return
		}
		s.log.Warn("ROOT HAS A NEW TOKEN: a majority of the nodes has the recovery file in its data directory", "token", id)
		if err := os.Remove(path); err != nil {
			s.log.Error("cannot remove the file of a completed root recovery", "file", path, "error", err)
		}
	}
}
