/** Protobuf writer that fills its buffer from the end, so that lengths are known before they are written. */

/** Size of the slab that small messages share, copied from Node's buffer pool. It fills from the end. */
const SLAB_BYTES = 8_192

/** Largest buffer that is retained for reuse. An estimated trade-off between memory and allocation time. */
const KEPT_BYTES = 262_144

/** Maximum size of a scalar field, including its tag. */
const FIELD_BYTES = 16

/** Up to this length, a loop was measured to be faster than a native call. */
const SHORT_TEXT = 90

/**
 * Protobuf writer that works back to front: every method prepends. A field's length is known by the time its prefix is
 * written, so encoding takes one pass, without measuring or moving bytes.
 */
export class BackwardWriter {
  #slab = Buffer.allocUnsafeSlow(SLAB_BYTES)
  /** End of the slab's free space. Later bytes belong to earlier results. */
  #free = SLAB_BYTES
  #large: Buffer<ArrayBuffer> | undefined
  /** The active buffer: `#slab` or `#large`. */
  #bytes = this.#slab
  #view = viewOf(this.#bytes)
  #end = SLAB_BYTES
  /** The output occupies the range from this offset to `#end`. */
  #at = SLAB_BYTES

  /** Bytes written so far. */
  get length(): number {
    return this.#end - this.#at
  }

  /** Returns the output as bytes that the caller owns. */
  take(): Uint8Array {
    const { buffer } = this.#bytes
    if (this.#bytes !== this.#slab) return new Uint8Array(new Uint8Array(buffer, this.#at, this.length))
    const taken = new Uint8Array(buffer, this.#at, this.length)
    this.#end = this.#free = this.#at
    return taken
  }

  /** Discards any remaining output and prepares for the next message. */
  clear(): void {
    if (this.#bytes !== this.#slab) {
      if (this.#bytes.length > KEPT_BYTES) this.#large = undefined
      // The message may have overflowed only because the slab was nearly full.
      if (this.#free < SLAB_BYTES / 2) {
        this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES)
        this.#free = SLAB_BYTES
      }
      this.#use(this.#slab, this.#free)
    }
    this.#at = this.#end
  }

  /** Rolls the output back to a length of `before`. */
  back(before: number): void {
    this.#at = this.#end - before
  }

  /** Writes the tag of a field without a length, such as a number. */
  tag(tag: number): void {
    this.#bytes[--this.#at] = tag
  }

  /** Wraps everything written since the length was `before` in a length-delimited field. */
  close(before: number, tag: number): void {
    const length = this.#end - this.#at - before
    this.#need(FIELD_BYTES)
    this.varint(length)
    this.#bytes[--this.#at] = tag
  }

  boolean(value: boolean, tag: number): void {
    this.#need(FIELD_BYTES)
    this.#bytes[--this.#at] = value ? 1 : 0
    this.#bytes[--this.#at] = tag
  }

  /** Writes a zigzag-encoded 32-bit integer. */
  integer(value: number): void {
    this.#need(FIELD_BYTES)
    this.varint(((value << 1) ^ (value >> 31)) >>> 0)
  }

  /** Writes a safe integer in two's complement. Negative values take 10 bytes. */
  int64(value: number, tag: number): void {
    this.#need(FIELD_BYTES)
    const low = value >>> 0
    const high = Math.floor(value / 2 ** 32)
    if (high === 0) {
      this.varint(low)
    } else {
      const size = high < 0 ? 10 : high < 8 ? 5 : high < 0x400 ? 6 : high < 0x2_0000 ? 7 : 8
      this.#at -= size
      for (let i = 0; i < size; i++) {
        const bits = i < 4 ? low >>> (7 * i) : i === 4 ? (low >>> 28) | (high << 4) : high >> (7 * i - 32)
        this.#bytes[this.#at + i] = i < size - 1 ? bits | 0x80 : bits & 0x7f
      }
      if (size === 10) this.#bytes[this.#at + 9] = 1
    }
    this.#bytes[--this.#at] = tag
  }

  double(value: number): void {
    this.#need(FIELD_BYTES)
    this.#at -= 8
    this.#view.setFloat64(this.#at, value, true)
  }

  /** Returns false and writes nothing if the string has a lone surrogate. */
  text(text: string, tag: number): boolean {
    const { length } = text
    this.#need(length + FIELD_BYTES)
    if (length <= SHORT_TEXT && this.#ascii(text, length)) {
      this.#bytes[--this.#at] = length
    } else {
      if (!text.isWellFormed()) return false
      const bytes = Buffer.byteLength(text)
      this.#need(bytes + FIELD_BYTES)
      this.#at -= bytes
      this.#bytes.write(text, this.#at, bytes, 'utf8')
      this.varint(bytes)
    }
    this.#bytes[--this.#at] = tag
    return true
  }

  /** Returns false without advancing if the string is not ASCII. */
  #ascii(text: string, length: number): boolean {
    const bytes = this.#bytes
    const from = this.#at - length
    let all = 0
    for (let i = 0; i < length; i++) {
      const unit = text.charCodeAt(i)
      all |= unit
      bytes[from + i] = unit
    }
    if (all >= 0x80) return false
    this.#at = from
    return true
  }

  bytes(bytes: Uint8Array, tag: number): void {
    this.raw(bytes)
    this.varint(bytes.length)
    this.#bytes[--this.#at] = tag
  }

  /** Writes fields that are already encoded. */
  raw(bytes: Uint8Array): void {
    this.#need(bytes.length + FIELD_BYTES)
    this.#at -= bytes.length
    this.#bytes.set(bytes, this.#at)
  }

  /** Writes a value up to 2³² - 1. The caller must have reserved the space. */
  varint(value: number): void {
    const bytes = this.#bytes
    if (value < 0x80) {
      bytes[--this.#at] = value
      return
    }
    const size = value < 0x4000 ? 2 : value < 0x20_0000 ? 3 : value < 0x1000_0000 ? 4 : 5
    const at = this.#at - size
    let rest = value
    for (let i = at; i < at + size - 1; i++) {
      bytes[i] = rest | 0x80
      rest >>>= 7
    }
    bytes[at + size - 1] = rest
    this.#at = at
  }

  #need(bytes: number): void {
    if (this.#at < bytes) this.#grow(bytes)
  }

  #grow(bytes: number): void {
    const { length } = this
    const former = this.#bytes
    const from = this.#at
    const wanted = 2 * (length + bytes)
    const larger = this.#large
    const fitsSpare = larger !== undefined && larger !== former && larger.length >= wanted
    this.#large = fitsSpare ? larger : Buffer.allocUnsafeSlow(Math.max(KEPT_BYTES, wanted))
    this.#use(this.#large, this.#large.length)
    this.#at = this.#end - length
    former.copy(this.#bytes, this.#at, from, from + length)
  }

  #use(bytes: Buffer<ArrayBuffer>, end: number): void {
    this.#bytes = bytes
    this.#end = end
    this.#view = viewOf(bytes)
  }
}

function viewOf({ buffer, byteOffset, length }: Buffer<ArrayBuffer>): DataView {
  return new DataView(buffer, byteOffset, length)
}
