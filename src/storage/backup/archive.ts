import { createHash, type Hash } from 'node:crypto'
import { Header } from 'tar/header'
import { MeshError } from '../../../protocols/errors.ts'
import type { Disk } from '../../base/ports.ts'

/**
 * A backup, before compression, is a tar archive of regular files. The last one is the manifest: a line with the
 * SHA-256 of each other file, in the format of `sha256sum`. Its name carries the version of the format.
 */
const MANIFEST = 'phoenix-backup-1.sha256'
const BLOCK = 512
const CHUNK_BYTES = 1_048_576
/** Limits the zeros after the last file. `tar` pads an archive to 10 KiB. */
const MAX_PADDING_BYTES = 1_048_576
/** Limits a file at the top level, which can only be a key. */
const MAX_KEY_BYTES = 65_536
const ZEROS = Buffer.alloc(BLOCK)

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

/** The file that is being read. */
interface Member {
  readonly path: string
  readonly hash: Hash
  /** The bytes of content that are still to come, and the padding after them. */
  content: number
  padding: number
}

/**
 * Incremental reader of a backup's tar stream. It buffers one header at most, and stops at the first header that no
 * backup has. Nothing it returns is verified until `end()` has returned.
 */
export class ArchiveReader {
  readonly #roots: readonly string[]
  readonly #maxBytes: number
  readonly #paths = new Set<string>()
  readonly #header = Buffer.alloc(BLOCK)
  #headerBytes = 0
  #member: Member | undefined
  /** The manifest that the files so far call for. */
  readonly #expected = createHash('sha256')
  #expectedBytes = 0
  #verified = false
  #paddingBytes = 0

  /**
   * @param roots The top-level names that the archive may contain.
   * @param maxBytes The largest size that a file in it can have.
   */
  constructor(roots: readonly string[], maxBytes = Number.MAX_SAFE_INTEGER) {
    this.#roots = roots
    this.#maxBytes = maxBytes
  }

  /** Throws `ERR_CORRUPT`. */
  push(chunk: Buffer): Piece[] {
    const pieces: Piece[] = []
    for (let at = 0; at < chunk.length; ) {
      const rest = chunk.subarray(at)
      if (this.#member !== undefined) at += this.#readContent(this.#member, rest, pieces)
      else if (this.#verified) at += this.#readPadding(rest)
      else at += this.#readHeader(rest, pieces)
      if (this.#member?.content === 0 && this.#member.padding === 0) this.#finish(this.#member)
    }
    return pieces
  }

  /** Throws `ERR_CORRUPT` unless the files are exactly those of the manifest. */
  end(): void {
    if (!this.#verified) throw refusal(`it ends before ${MANIFEST}`)
  }

  #readHeader(bytes: Buffer, pieces: Piece[]): number {
    const count = bytes.copy(this.#header, this.#headerBytes)
    this.#headerBytes = (this.#headerBytes + count) % BLOCK
    if (this.#headerBytes > 0) return count
    const { path, size } = parseHeader(this.#header)
    if (this.#paths.has(path) || !(path === MANIFEST || this.#isInside(path))) {
      throw refusal(`unexpected entry ${JSON.stringify(path)}`)
    }
    if (size > this.#limitOf(path)) throw refusal(`${JSON.stringify(path)} cannot have ${size} bytes`)
    this.#paths.add(path)
    this.#member = { path, hash: createHash('sha256'), content: size, padding: paddingOf(size).length }
    if (path !== MANIFEST) pieces.push({ path, first: true, bytes: new Uint8Array() })
    return count
  }

  #readContent(member: Member, bytes: Buffer, pieces: Piece[]): number {
    const { path } = member
    const content = bytes.subarray(0, member.content)
    const padding = Math.min(member.padding, bytes.length - content.length)
    member.hash.update(content)
    member.content -= content.length
    member.padding -= padding
    if (path !== MANIFEST && content.length > 0) pieces.push({ path, first: false, bytes: content })
    return content.length + padding
  }

  #readPadding(bytes: Buffer): number {
    const block = bytes.subarray(0, BLOCK)
    this.#paddingBytes += block.length
    if (this.#paddingBytes > MAX_PADDING_BYTES || !block.equals(ZEROS.subarray(0, block.length))) {
      throw refusal(`other data follows ${MANIFEST}`)
    }
    return block.length
  }

  #finish({ path, hash }: Member): void {
    this.#member = undefined
    if (path === MANIFEST) {
      if (!hash.digest().equals(this.#expected.digest())) throw refusal('a checksum does not match')
      this.#verified = true
      return
    }
    const line = manifestLine(path, hash)
    this.#expected.update(line)
    this.#expectedBytes += Buffer.byteLength(line)
  }

  #limitOf(path: string): number {
    if (path === MANIFEST) return this.#expectedBytes
    return path.includes('/') ? this.#maxBytes : MAX_KEY_BYTES
  }

  #isInside(path: string): boolean {
    const parts = path.split(/[/\\]/)
    return this.#roots.includes(parts[0]!) && parts.every((part) => !['', '.', '..'].includes(part))
  }
}

function parseHeader(block: Buffer): { path: string; size: number } {
  let header: Header | undefined
  try {
    header = new Header(block)
  } catch {
    // An invalid number is refused below, like an invalid checksum.
  }
  if (header?.nullBlock) throw refusal(`${MANIFEST} is missing`)
  if (!header?.cksumValid) throw refusal('a tar header is invalid')
  const { path = '', size = 0, type } = header
  if (type !== 'File' || !Number.isSafeInteger(size) || size < 0)
    throw refusal(`unexpected entry ${JSON.stringify(path)}`)
  return { path, size }
}

function refusal(problem: string): MeshError {
  return new MeshError('ERR_CORRUPT', problem)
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
