package eventstore

import (
	"math/bits"
	"slices"
)

// A large replay buffer copies its frames into blocks, one after the other. Frames of any size then
// need no allocation, and the garbage collector sees few objects. A block belongs to one buffer, so
// that evicting from that buffer frees it whatever the other topics do. A record that is in several
// buffers therefore has a frame of its own.
//
// The budget counts only the lengths of frames. These rules limit the memory that it misses:
//
//   - A buffer evicts in order, so only its first and its last block have much unused space. Each is
//     at most 1/maxBlockShareDivisor of the buffer. A buffer that shrinks further leaves its blocks.
//   - In any other block, at most 1/minFramesPerBlock is unused.
//   - The spare blocks are at most 1/maxBlockShareDivisor of their log.

const (
	minBlockBytes     = 2 << 10
	blockSizeCount    = 4 // each size is twice the previous one
	maxBlockBytes     = minBlockBytes << (blockSizeCount - 1)
	minFramesPerBlock = 8

	// A new block is at most 1/newBlockShareDivisor of its buffer.
	newBlockShareDivisor = 16
	maxBlockShareDivisor = 8
)

type frameBlock struct {
	bytes      []byte
	frameCount int // the frames that records still refer to
	nextSpare  *frameBlock
}

func (fb *frameBlock) freeBytes() int { return cap(fb.bytes) - len(fb.bytes) }

// spareBlocks holds empty blocks for reuse.
type spareBlocks struct {
	firstBySize [blockSizeCount]*frameBlock
	bytes       int
}

// blockSizeIndex returns the index of the largest block size up to bytes.
func blockSizeIndex(bytes int) int { return bits.Len(uint(bytes/minBlockBytes)) - 1 }

func (s *spareBlocks) take(sizeIndex int) *frameBlock {
	block := s.firstBySize[sizeIndex]
	if block == nil {
		return &frameBlock{bytes: make([]byte, 0, minBlockBytes<<sizeIndex)}
	}

	s.firstBySize[sizeIndex] = block.nextSpare
	s.bytes -= cap(block.bytes)
	block.nextSpare = nil
	return block
}

func (s *spareBlocks) add(block *frameBlock) {
	i := blockSizeIndex(cap(block.bytes))
	block.nextSpare = s.firstBySize[i]
	s.firstBySize[i] = block
	s.bytes += cap(block.bytes)
}

// limitTo discards the blocks if they are too many for a log of this size.
func (s *spareBlocks) limitTo(logBytes int) {
	if s.bytes > logBytes/maxBlockShareDivisor {
		*s = spareBlocks{}
	}
}

// tryStoreInBlock gives a record of this buffer alone its frame, unless that is too large for the
// buffer's blocks.
func (b *replayBuffer) tryStoreInBlock(r *publicationRecord, frame []byte) bool {
	if (b.lastBlock == nil || b.lastBlock.freeBytes() < len(frame)) && !b.tryStartBlock(len(frame)) {
		return false
	}

	block := b.lastBlock
	start := len(block.bytes)
	block.bytes = append(block.bytes, frame...)
	block.frameCount++

	r.frame = slices.Clip(block.bytes[start:])
	r.block = block
	return true
}

func (b *replayBuffer) tryStartBlock(frameBytes int) bool {
	sizeIndex := blockSizeIndex(min(b.bytes/newBlockShareDivisor, maxBlockBytes))
	if sizeIndex < 0 || frameBytes > minBlockBytes<<sizeIndex/minFramesPerBlock {
		return false
	}
	if last := b.lastBlock; last != nil && last.freeBytes() > cap(last.bytes)/minFramesPerBlock {
		return false
	}

	b.lastBlock = b.log.spares.blocks.take(sizeIndex)
	b.largestBlockBytes = max(b.largestBlockBytes, cap(b.lastBlock.bytes))
	return true
}

// leaveBlock removes a record from its block. The caller must replace r.frame.
func (b *replayBuffer) leaveBlock(r *publicationRecord) {
	block := r.block
	r.block = nil
	block.frameCount--
	if block.frameCount > 0 {
		return
	}

	block.bytes = block.bytes[:0]
	if block == b.lastBlock {
		b.lastBlock = nil
	}
	b.log.spares.blocks.add(block)
}

// leaveBlocksIfSmall gives each record a frame of its own if the buffer has become too small for its
// blocks.
func (b *replayBuffer) leaveBlocksIfSmall() {
	if b.largestBlockBytes <= b.bytes/maxBlockShareDivisor {
		return
	}

	for _, r := range b.records {
		if r.block != nil {
			r.frame = slices.Clone(r.frame)
			b.leaveBlock(r)
		}
	}
	b.largestBlockBytes = 0
}
