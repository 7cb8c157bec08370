package table

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"nekoq/services/record"
	"nekoq/services/state"
)

// ScanNewestFirst calls fn for each line, newest first, until fn returns false. Unless below is 0, it
// visits only lower line numbers. fn must not retain the line.
func ScanNewestFirst(r state.Reader, below uint64, fn func(l *Line) bool) error {
	var end []byte
	if below > 0 {
		end = blockKey(below)
	}
	var b Block
	var err error
	r.ScanReverse(Blocks, nil, end, func(key, value []byte) bool {
		if err = b.decode(key, value); err != nil {
			return false
		}
		for i := len(b.Lines) - 1; i >= 0; i-- {
			if l := &b.Lines[i]; (below == 0 || l.Number < below) && !fn(l) {
				return false
			}
		}
		return true
	})
	return err
}

// ScanOldestFirst calls fn for each line with a number greater than after, until fn returns false. fn
// must not retain the line.
func ScanOldestFirst(r state.Reader, after uint64, fn func(l *Line) bool) error {
	var b Block
	var err error
	r.Scan(Blocks, findBlockKey(r, after+1), nil, func(key, value []byte) bool {
		if err = b.decode(key, value); err != nil {
			return false
		}
		for i := range b.Lines {
			if b.Lines[i].Number > after && !fn(&b.Lines[i]) {
				return false
			}
		}
		return true
	})
	return err
}

// findBlockKey returns the key of the block that contains a line, or nil if the line was trimmed.
func findBlockKey(r state.Reader, line uint64) (start []byte) {
	r.ScanReverse(Blocks, nil, blockKey(line+1), func(key, _ []byte) bool {
		start = bytes.Clone(key)
		return false
	})
	return start
}

// Extent is the range and size of the retained audit log.
type Extent struct {
	First, Last uint64 // line numbers; 0 if the log is empty
	Since       int64  // time of the first line, Unix milliseconds
	Bytes       uint64
}

// Measure returns the extent of the log. It reads only the first and the last block.
func Measure(r state.Reader) (e Extent, err error) {
	var b Block
	before := uint64(0)
	r.Scan(Blocks, nil, nil, func(key, value []byte) bool {
		if err = b.decode(key, value); err == nil {
			e.First = b.First
			e.Since = b.Lines[0].Time
			before = b.EarlierBytes
		}
		return false
	})
	if err != nil || e.First == 0 {
		return e, err
	}
	r.ScanReverse(Blocks, nil, nil, func(key, value []byte) bool {
		if err = b.decode(key, value); err == nil {
			e.Last = b.First + uint64(len(b.Lines)) - 1
			e.Bytes = b.EarlierBytes + uint64(len(value)) - before
		}
		return false
	})
	return e, err
}

// FindTrimPoint returns the first line to keep so that at most maxBytes remain and no block is entirely
// older than cutoff (Unix milliseconds). The newest block is always kept, and at most MaxTrimBlocks are
// dropped at once. It returns 0 if there is nothing to trim.
func FindTrimPoint(r state.Reader, maxBytes uint64, cutoff int64) (keep uint64, err error) {
	extent, err := Measure(r)
	if err != nil || extent.First == 0 {
		return 0, err
	}

	var b Block
	start := uint64(0)
	scanned := 0
	r.Scan(Blocks, nil, nil, func(key, value []byte) bool {
		if err = b.decode(key, value); err != nil {
			return false
		}
		if scanned == 0 {
			start = b.EarlierBytes
		}

		keep = b.First
		tooLarge := extent.Bytes-(b.EarlierBytes-start) > maxBytes
		tooOld := !slices.ContainsFunc(b.Lines, func(l Line) bool { return state.AgesFrom(r, l.Time*1e6)/1e6 >= cutoff })
		scanned++
		return (tooLarge || tooOld) && scanned <= MaxTrimBlocks
	})

	if keep == extent.First {
		keep = 0
	}
	return keep, err
}

// Head is a hash that covers a line and all earlier lines.
type Head struct {
	Line uint64
	Hash []byte
}

// VerifyResult is the result of Verify.
type VerifyResult struct {
	Extent
	Lines uint64 // how many lines were verified
	Head  Head   // covers the last line
	// Broken is the line at which the chain breaks, or 0 if it is intact. That line and all earlier ones
	// cannot be trusted. Reason says why.
	Broken uint64
	Reason string
}

// Verify recomputes the hash chain. Unless known.Line is 0, known is the head of an earlier verification,
// which must still match if its line is retained.
func Verify(r state.Reader, known Head) (v VerifyResult, err error) {
	first, err := ReadFirst(r)
	if err != nil {
		return v, err
	}
	if v.Extent, err = Measure(r); err != nil {
		return v, err
	}

	number := first.Number
	link := first.PrevHash
	var b Block
	r.Scan(Blocks, nil, nil, func(key, value []byte) bool {
		firstLine := binary.BigEndian.Uint64(key)
		decodeErr := b.decode(key, value)
		next := firstLine + uint64(len(b.Lines))
		skipped := decodeErr == nil && firstLine > number && b.followsRestore()
		switch {
		case firstLine != number && !skipped:
			v.Broken = number
			v.Reason = fmt.Sprintf("entry %d follows entry %d; the entries between them are missing", firstLine, number-1)
		case decodeErr != nil:
			v.Broken = firstLine
			v.Reason = decodeErr.Error()
		case !bytes.Equal(b.PrevHash, link):
			v.Broken = firstLine
			v.Reason = fmt.Sprintf("the entries before entry %d do not match its chain hash", firstLine)
		case known.Line >= number && known.Line < firstLine:
			v.Broken = number
			v.Reason = fmt.Sprintf("the given head hash is for entry %d, but a restore has lost the entries from %d on", known.Line, number)
		case known.Line >= firstLine && known.Line < next:
			if sum := HashBlock(key, blockPrefix(value, known.Line-firstLine+1)); !bytes.Equal(sum[:], known.Hash) {
				v.Broken = known.Line
				v.Reason = fmt.Sprintf("entry %d or an earlier one does not match the given head hash", known.Line)
			}
		}
		if v.Broken > 0 {
			return false
		}
		sum := HashBlock(key, value)
		v.Lines += uint64(len(b.Lines))
		number = next
		link = sum[:]
		return true
	})

	switch {
	case v.Broken > 0:
	case v.First == 0 && first.Number > 1:
		v.Broken = first.Number
		v.Reason = fmt.Sprintf("all entries from entry %d on are missing", first.Number)
	case known.Line >= number:
		v.Broken = number
		v.Reason = fmt.Sprintf("all entries from entry %d on are missing: the given head hash is for entry %d",
			number, known.Line)
	}
	v.Head = Head{number - 1, link}
	return v, nil
}

// blockPrefix returns a block as it was when it had the given number of lines.
func blockPrefix(block []byte, lines uint64) []byte {
	r := record.NewReader(block)
	r.Take(hashBytes)
	r.Uint()
	var c blockCodec
	var l Line
	for range lines {
		c.readLine(&r, &l)
	}
	return block[:len(block)-r.Len()]
}
