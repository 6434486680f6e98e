import { createHash, type Hash } from 'node:crypto'
import { Header } from 'tar/header'
import { Parser } from 'tar/parse'
import type { ReadEntry } from 'tar/read-entry'
import { MeshError } from '../../protocols/errors.ts'
import type { Disk } from '../base/ports.ts'

/**
 * A backup, before compression, is a tar archive of regular files. The last one is the manifest: a line with the
 * SHA-256 of each other file, in the format of `sha256sum`. Its name carries the version of the format.
 */
const MANIFEST = 'phoenix-backup-1.sha256'
const BLOCK = 512
const CHUNK_BYTES = 1_048_576

/** A piece of an archived file. Each file begins with an empty piece that has `first` set. */
export interface Piece {
  readonly path: string
  readonly first: boolean
  readonly bytes: Uint8Array
}

/** The tar stream of some files. */
export async function* packArchive(disk: Pick<Disk, 'open'>, paths: readonly string[]): AsyncGenerator<Uint8Array> {
  let manifest = ''
  for (const path of paths) {
    const file = await disk.open(path)
    const hash = createHash('sha256')
    yield headerOf(path, file.size)
    for (let at = 0; at < file.size; at += CHUNK_BYTES) {
      const bytes = await file.read(at, CHUNK_BYTES)
      hash.update(bytes)
      yield bytes
    }
    yield paddingOf(file.size)
    await file.close()
    manifest += manifestLine(path, hash)
  }
  const bytes = Buffer.from(manifest)
  yield Buffer.concat([headerOf(MANIFEST, bytes.length), bytes, paddingOf(bytes.length), Buffer.alloc(2 * BLOCK)])
}

/** Incremental reader of a backup's tar stream. Nothing it returns is verified until `end()` has returned. */
export class ArchiveReader {
  readonly #parser = new Parser({ strict: true, brotli: false, zstd: false })
  readonly #roots: readonly string[]
  readonly #hashes = new Map<string, Hash>()
  readonly #pieces: Piece[] = []
  #problem: string | undefined

  /** @param roots The top-level names that the archive may contain. */
  constructor(roots: readonly string[]) {
    this.#roots = roots
    this.#parser.on('entry', (entry: ReadEntry) => this.#read(entry))
    this.#parser.on('error', (error: Error) => (this.#problem ??= error.message))
  }

  /** Throws `ERR_CORRUPT`. */
  push(chunk: Buffer): Piece[] {
    this.#parser.write(chunk)
    this.#check()
    return this.#pieces.splice(0)
  }

  /** Throws `ERR_CORRUPT` unless the files are exactly those of the manifest. */
  end(): void {
    this.#parser.end()
    const expected = createHash('sha256')
    for (const [path, hash] of this.#hashes) if (path !== MANIFEST) expected.update(manifestLine(path, hash))
    const manifest = this.#hashes.get(MANIFEST)
    if (manifest === undefined) this.#problem ??= `${MANIFEST} is missing`
    else if (!manifest.digest().equals(expected.digest())) this.#problem ??= 'a checksum does not match'
    this.#check()
  }

  #read(entry: ReadEntry): void {
    const { path } = entry
    if (entry.type !== 'File' || this.#hashes.has(path) || !(path === MANIFEST || this.#isInside(path))) {
      this.#problem ??= `unexpected entry ${JSON.stringify(path)}`
    }
    const hash = createHash('sha256')
    this.#hashes.set(path, hash)
    if (path !== MANIFEST) this.#pieces.push({ path, first: true, bytes: new Uint8Array() })
    entry.on('data', (bytes: Buffer) => {
      hash.update(bytes)
      if (path !== MANIFEST) this.#pieces.push({ path, first: false, bytes })
    })
  }

  #isInside(path: string): boolean {
    const parts = path.split(/[/\\]/)
    return this.#roots.includes(parts[0]!) && parts.every((part) => !['', '.', '..'].includes(part))
  }

  #check(): void {
    if (this.#problem !== undefined) throw new MeshError('ERR_CORRUPT', this.#problem)
  }
}

function headerOf(path: string, size: number): Buffer {
  const block = Buffer.alloc(BLOCK)
  const unfit = new Header({ path, size, type: 'File', mode: 0o600, uid: 0, gid: 0, mtime: new Date(0) }).encode(block)
  if (unfit && new Header(block).path !== path) {
    throw new MeshError('ERR_STORAGE', `The name ${JSON.stringify(path)} is too long for a backup. Move the file away.`)
  }
  return block
}

function paddingOf(size: number): Buffer {
  return Buffer.alloc((BLOCK - (size % BLOCK)) % BLOCK)
}

function manifestLine(path: string, hash: Hash): string {
  return `${hash.digest('hex')}  ${path}\n`
}
