package pipeline

import (
	"bytes"
	"testing"
)

func TestARecycledBodyIsWiped(t *testing.T) {
	b := newBody(leastReusedBody)
	b.WriteString("secret")
	text := b.Bytes()
	b.Recycle()
	if next := newBody(leastReusedBody); bytes.Contains(text, []byte("secret")) || next.Len() != 0 {
		t.Errorf("the old body has %q, and the next one %q", text, next.Bytes())
	}
}
