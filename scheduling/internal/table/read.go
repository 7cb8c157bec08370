package table

import (
	"bytes"

	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ReadJob returns the head and plan of a job. ok is false if the job does not exist.
func ReadJob(r state.Reader, job uint32) (head *Head, plan *Plan, ok bool, err error) {
	if head, ok, err = ReadHead(r, job); !ok {
		return nil, nil, false, err
	}
	stored, _, err := statetable.Read[Plan](r, Plans, key32(job))
	return head, &stored, err == nil, err
}

// ReadHead is ReadJob without the plan.
func ReadHead(r state.Reader, job uint32) (*Head, bool, error) {
	head, ok, err := statetable.Read[Head](r, Heads, key32(job))
	return &head, ok, err
}

// ReadPlan returns the scheduling state of a job.
func ReadPlan(r state.Reader, job uint32) (Plan, bool, error) {
	return statetable.Read[Plan](r, Plans, key32(job))
}

// ReadVersion returns a version of a job, or the newest one if that version is not stored. found is the
// number of the version returned.
func ReadVersion(r state.Reader, job uint32, version uint64) (v Version, found uint64, err error) {
	v, ok, err := statetable.Read[Version](r, Versions, pairKey(job, clamp32(version)))
	if ok || err != nil {
		return v, version, err
	}
	r.ScanReverse(Versions, key32(job), keyAfter(job), func(k, stored []byte) bool {
		found = uint64(decodeKey32(k[4:]))
		v, err = record.Decode[Version](stored)
		return false
	})
	return v, found, err
}

// EachVersion calls fn for a job's versions, newest first, until fn returns false. If below is not 0,
// only lower versions are visited.
func EachVersion(r state.Reader, job uint32, below uint64, fn func(version uint64, v *Version) bool) (err error) {
	end := keyAfter(job)
	if below > 0 {
		end = pairKey(job, clamp32(below))
	}
	r.ScanReverse(Versions, key32(job), end, func(k, stored []byte) bool {
		var v Version
		if v, err = record.Decode[Version](stored); err != nil {
			return false
		}
		return fn(uint64(decodeKey32(k[4:])), &v)
	})
	return err
}

// EachJob calls fn for the jobs in an area whose names start with prefix, until fn returns false. An
// empty area selects all areas. If after is not nil, the scan resumes after that key.
func EachJob(r state.Reader, area, prefix string, after []byte, fn func(key []byte, job uint32) bool) {
	var start, end []byte
	if area != "" {
		start = nameKey(area, prefix)
		end = prefixEnd(area)
	}
	if after != nil {
		start = append(bytes.Clone(after), 0)
	}
	r.Scan(Jobs, start, end, func(k, v []byte) bool {
		_, name, _ := bytes.Cut(k, []byte{0})
		if prefix != "" && !bytes.HasPrefix(name, []byte(prefix)) {
			return area == ""
		}
		return fn(k, decodeKey32(v))
	})
}

// EachDue calls fn for the jobs whose next due time is in the given hour or, with includeEarlier, before it.
func EachDue(r state.Reader, hour uint32, includeEarlier bool, fn func(job uint32)) {
	start := key32(hour)
	if includeEarlier {
		start = nil
	}
	r.Scan(Due, start, keyAfter(hour), func(k, _ []byte) bool {
		fn(decodeKey32(k[4:]))
		return true
	})
}

// ReadRun returns an open run or part.
func ReadRun(r state.Reader, k RunKey) (Run, bool, error) {
	run, ok, err := statetable.Read[Run](r, Runs, k.bytes())
	if err != nil || !ok || k.Part == 0 || len(run.Params) > 0 {
		return run, ok, err
	}

	// Only the first part stores large parameters. Its row stays until all parts have ended.
	first, _, err := statetable.Read[Run](r, Runs, RunKey{Job: k.Job, Run: k.Run}.bytes())
	run.Params = first.Params
	return run, true, err
}

// CountRows returns the number of rows that a job has in a table, up to limit.
func CountRows(r state.Reader, t state.TableID, job uint32, limit int) (rows int) {
	state.ReadHeads(r, true /* heads */).Scan(t, key32(job), keyAfter(job), func(_, _ []byte) bool {
		rows++
		return rows < limit
	})
	return rows
}

// EachPart calls fn for each part of an open run. A run that is not split has one part.
func EachPart(r state.Reader, job uint32, run uint64, fn func(k RunKey, run *Run)) error {
	return statetable.Scan(r, Runs, RunKey{job, run, 0}.bytes(), RunKey{job, run + 1, 0}.bytes(), func(k []byte, part Run) bool {
		fn(readRunKey(k), &part)
		return true
	})
}

// ReadParts returns the parts of a finished run.
func ReadParts(r state.Reader, job uint32, run uint64) ([]Part, error) {
	list, _, err := statetable.Read[PartList](r, Parts, partsKey(job, run))
	return list.Parts, err
}

// EachOpen calls fn for all open runs and parts after a key, until it returns false.
func EachOpen(r state.Reader, after *RunKey, fn func(k RunKey, run *Run) bool) error {
	var start []byte
	if after != nil {
		start = append(after.bytes(), 0)
	}
	return statetable.Scan(r, Runs, start, nil, func(k []byte, run Run) bool { return fn(readRunKey(k), &run) })
}

// EachHeld calls fn for the runs that are assigned to a holder (a node or worker), or to any holder if
// holder is 0, until fn returns false.
func EachHeld(r state.Reader, holder uint64, fn func(k RunKey, run *Run) bool) (err error) {
	var start, end []byte
	if holder != 0 {
		start = key64(holder)
		end = key64(holder + 1)
	}
	r.Scan(Held, start, end, func(k, _ []byte) bool {
		key := readRunKey(k)
		run, ok, readErr := ReadRun(r, key)
		if err = readErr; err != nil {
			return false
		}
		return !ok || fn(key, &run)
	})
	return err
}

// CountRunning returns the number of runs that holders are executing, by job. A split run counts once.
func CountRunning(r state.Reader) map[uint32]int {
	counts := map[uint32]int{}
	seen := map[RunKey]bool{}
	r.Scan(Held, nil, nil, func(k, _ []byte) bool {
		run := readRunKey(k)
		run.Part = 0
		if !seen[run] {
			seen[run] = true
			counts[run.Job]++
		}
		return true
	})
	return counts
}

// CountHeld returns the number of runs and parts that a holder is executing, by job.
func CountHeld(r state.Reader, holder uint64) map[uint32]int64 {
	counts := map[uint32]int64{}
	r.Scan(Held, key64(holder), key64(holder+1), func(k, _ []byte) bool {
		counts[readRunKey(k).Job]++
		return true
	})
	return counts
}

// CountWaiting returns the number of waiting runs in each lane, capped at limit per lane.
func CountWaiting(r state.Reader, limit int) map[string]int {
	counts := map[string]int{}
	for start := []byte(nil); ; {
		var lane string
		r.Scan(Waiting, start, nil, func(k, _ []byte) bool {
			lane = string(k[:bytes.IndexByte(k, 0)])
			return false
		})
		if lane == "" {
			return counts
		}

		r.Scan(Waiting, prefixStart(lane), prefixEnd(lane), func(_, _ []byte) bool {
			counts[lane]++
			return counts[lane] < limit
		})
		start = prefixEnd(lane)
	}
}

// Dependents returns the jobs that depend directly on job.
func Dependents(r state.Reader, job uint32) []uint32 {
	return statetable.Keys(r, Edges, key32(job), keyAfter(job), func(k []byte) uint32 { return decodeKey32(k[4:]) })
}

// ReadNamed returns the row of a calendar, limit or alarm.
func ReadNamed[T any, P record.Pointer[T]](r state.Reader, t state.TableID, name string) (T, bool, error) {
	return statetable.Read[T, P](r, t, []byte(name))
}

// EachNamed calls fn for all rows of calendars, limits or alarms in the order of their names.
func EachNamed[T any, P record.Pointer[T]](r state.Reader, t state.TableID, fn func(row *T)) error {
	return statetable.Each[T, P](r, t, nil, nil, fn)
}

// ScanVersions calls fn for every stored version of every job, until fn returns false.
func ScanVersions(r state.Reader, fn func(key []byte, head *Head, v *Version) bool) (err error) {
	var head Head
	var job []byte // the key of head
	r.Scan(Versions, nil, nil, func(k, stored []byte) bool {
		if !bytes.Equal(job, k[:4]) {
			job = bytes.Clone(k[:4])
			head, _, err = statetable.Read[Head](r, Heads, job)
		}
		var v Version
		if err == nil {
			v, err = record.Decode[Version](stored)
		}
		return err == nil && fn(k, &head, &v)
	})
	return err
}

// HasJobs reports whether any job exists.
func HasJobs(r state.Reader) bool { return statetable.Any(r, Jobs, nil, nil) }
