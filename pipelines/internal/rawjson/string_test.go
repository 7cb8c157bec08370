package rawjson

import (
	"bytes"
	"testing"
)

func TestIndexSpecialFindsEverySpecialByte(t *testing.T) {
	for _, filler := range []byte{' ', '#', ']', 0x80, 0xa2, 0xff} {
		for c := range 256 {
			for at := range 19 {
				text := bytes.Repeat([]byte{filler}, 19)
				text[at] = byte(c)
				want := len(text)
				if c < ' ' || c == '"' || c == '\\' {
					want = at
				}
				if got := IndexSpecial(text, 0); got != want {
					t.Fatalf("%q: got %d, want %d", text, got, want)
				}
			}
		}
	}
}
