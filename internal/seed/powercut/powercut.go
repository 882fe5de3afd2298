// Package powercut gives tests the contents that an appended file can have after a power cut.
//
// Synced bytes survive. Of the unsynced bytes, the first few sectors may survive, and the rest is missing or reads as zeros.
// Sectors that reach the disk out of order, and lost directory entries, are not modelled.
package powercut

import (
	"math/rand/v2"
	"slices"
)

const sectorSize = 512

// Images returns what may remain of content, whose first synced bytes were durable. The data ends at synced, or at any later sector
// boundary. Each end gives three images: a truncated file, a file filled with zeros to its full size, and a file partly filled with zeros.
func Images(random *rand.Rand, content []byte, synced int) (images [][]byte) {
	for end := synced; end < len(content); end += sectorSize - end%sectorSize {
		lost := len(content) - end
		for _, zeros := range []int{0, lost, 1 + random.IntN(lost)} {
			images = append(images, slices.Concat(content[:end], make([]byte, zeros)))
		}
	}
	return append(images, content)
}
