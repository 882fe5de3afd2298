package space

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"github.com/conclave-vault/conclave/internal/system"
)

// aheadPart of the reserve's size is allocated for each file beyond its end: 8 MiB. On a disk of 64 MiB, where it is a tenth of that, it was enough for 670 orders.
const aheadPart = 4

// growing are the files that must grow on a full disk, too. A program that goes on filling the disk takes each piece of the reserve as it is given out; blocks that a
// file has already nobody else gets.
type growing struct {
	mu    sync.Mutex
	files []func() string
	ahead map[string]int64 // up to where each has its blocks; only Run touches it
}

// Grows names a file that must grow on a full disk; what it is called may change, and be empty.
func (d *Disk) Grows(file func() string) {
	if d == nil {
		return
	}
	d.growing.mu.Lock()
	defer d.growing.mu.Unlock()
	d.growing.files = append(d.growing.files, file)
}

// allocate has blocks beyond the ends of the files while there is space. A file system that cannot is passed over.
func (d *Disk) allocate() {
	r := d.Report()
	if r.Low || r.Held < r.Reserve {
		return
	}
	d.growing.mu.Lock()
	files := d.growing.files
	d.growing.mu.Unlock()
	now := map[string]int64{}
	for _, file := range files {
		if path := file(); path != "" {
			now[path] = allocate(path, d.growing.ahead[path], int64(r.Reserve/aheadPart))
		}
	}
	d.growing.ahead = now
}

// allocate returns up to where a file has blocks: again some beyond its end when half of them are used.
func allocate(path string, has, ahead int64) int64 {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return 0 // not made yet, or gone
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || has >= info.Size()+ahead/2 {
		return has
	}
	// From the beginning: bbolt's file has holes, because it grows by truncation.
	if err := system.AllocateAhead(f, info.Size()+ahead); err != nil && !errors.Is(err, syscall.EOPNOTSUPP) {
		return 0 // it is tried again
	}
	return info.Size() + ahead
}
