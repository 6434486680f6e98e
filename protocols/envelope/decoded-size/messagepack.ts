import { Cost, type Meter } from './meter.ts'

/** Measures the first MessagePack value. Truncated input ends the scan. */
export function measureMessagePack(bytes: Uint8Array, meter: Meter): void {
  new Scanner(bytes, meter).value(false)
}

/** Body sizes of the numbers 0xca to 0xd3. */
const NUMBER_BYTES = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8]

class Scanner {
  readonly #bytes: Uint8Array
  readonly #meter: Meter
  #at = 0

  constructor(bytes: Uint8Array, meter: Meter) {
    this.#bytes = bytes
    this.#meter = meter
  }

  value(isKey: boolean): void {
    const token = this.#bytes[this.#at++] ?? 0
    if (token < 0x80 || token >= 0xe0) this.#meter.add(Cost.slot)
    else if (token < 0x90) this.#map(token & 0x0f)
    else if (token < 0xa0) this.#list(token & 0x0f)
    else if (token < 0xc0) this.#text(token & 0x1f, isKey)
    else if (token < 0xc4) this.#meter.add(Cost.slot)
    else this.#sized(token, isKey)
  }

  #sized(token: number, isKey: boolean): void {
    if (token >= 0xde) this.#map(this.#length(2 << (token - 0xde)))
    else if (token >= 0xdc) this.#list(this.#length(2 << (token - 0xdc)))
    else if (token >= 0xd9) this.#text(this.#length(1 << (token - 0xd9)), isKey)
    // The extension of one byte is undefined.
    else if (token >= 0xd4) this.#skip(1 + (1 << (token - 0xd4)), token === 0xd4 ? Cost.slot : Cost.instance)
    else if (token >= 0xca) this.#number(token)
    else if (token >= 0xc7) this.#skip(1 + this.#length(1 << (token - 0xc7)), Cost.instance)
    else this.#skip(this.#length(1 << (token - 0xc4)), Cost.instance)
  }

  #number(token: number): void {
    const size = NUMBER_BYTES[token - 0xca]!
    this.#skip(size, size === 8 || token === 0xca ? Cost.number : Cost.slot)
  }

  #skip(size: number, cost: number): void {
    this.#at += size
    this.#meter.add(cost)
  }

  #length(size: number): number {
    let length = 0
    for (let i = 0; i < size; i++) length = length * 256 + (this.#bytes[this.#at++] ?? 0)
    return length
  }

  #text(length: number, isKey: boolean): void {
    const from = this.#at
    this.#at += length
    if (isKey && this.#at <= this.#bytes.length) this.#meter.key(this.#bytes, from, this.#at)
    else this.#meter.text(length)
  }

  #list(count: number): void {
    this.#meter.open(Cost.list)
    for (let i = 0; i < count && this.#at < this.#bytes.length; i++) this.value(false)
    this.#meter.close()
  }

  #map(count: number): void {
    this.#meter.open(Cost.object)
    for (let i = 0; i < count && this.#at < this.#bytes.length; i++) {
      this.value(true)
      this.value(false)
    }
    this.#meter.close()
  }
}
