import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { Header } from 'tar/header'
import { ArchiveReader, packArchive } from '../../src/storage/backup/archive.ts'
import { SimulatedDisk } from '../../src/testing/disk.ts'
import { VirtualTime } from '../../src/testing/time.ts'

const ROOTS = ['identity.key', 'store']
const FILES = { 'identity.key': 'k'.repeat(68), 'store/empty': '', 'store/block': 'b'.repeat(512) }
const CHUNK_BYTES = 262_144

function archive(): Promise<Buffer> {
  const disk = new SimulatedDisk(() => 0)
  disk.restore(new Map(Object.entries(FILES).map(([path, text]) => [path, Buffer.from(text)])))
  return buffer(packArchive(disk.attach(new VirtualTime().clock()), Object.keys(FILES)))
}

function header(path: string, size: number, type: 'File' | 'ExtendedHeader' = 'File'): Buffer {
  const block = Buffer.alloc(512)
  new Header({ path, size, type }).encode(block)
  return block
}

describe('ArchiveReader', () => {
  it('reads the same files however the stream is divided', async () => {
    const bytes = await archive()
    for (const step of [1, 511, 512, 513, bytes.length]) {
      const reader = new ArchiveReader(ROOTS)
      const files: Record<string, string> = {}
      for (let at = 0; at < bytes.length; at += step) {
        for (const piece of reader.push(bytes.subarray(at, at + step))) {
          files[piece.path] = (piece.first ? '' : files[piece.path]) + Buffer.from(piece.bytes).toString()
        }
      }
      reader.end()
      assert.deepEqual(files, FILES)
    }
  })

  it('refuses an endless input early, whatever it begins with', async () => {
    const beginnings = {
      nothing: Buffer.alloc(0),
      'a whole backup': await archive(),
      'a huge key': header('identity.key', 2 ** 29),
      'a huge list of checksums': header('phoenix-backup-1.sha256', 2 ** 29),
      'a huge extended header': header('store/a', 2 ** 29, 'ExtendedHeader'),
      'a file that the archive cannot hold': header('store/a', 2 ** 31)
    }
    for (const [name, beginning] of Object.entries(beginnings)) {
      for (const filler of [0, 7]) {
        const reader = new ArchiveReader(ROOTS, 2 ** 30)
        const read = (): void => {
          reader.push(beginning)
          for (let i = 0; i < 5; i++) reader.push(Buffer.alloc(CHUNK_BYTES, filler))
        }
        assert.throws(read, { code: 'ERR_CORRUPT' }, name)
      }
    }
  })
})
