import * as tags from '../protobuf/tags.ts'
import { Cost, type Meter } from './meter.ts'

/** Measures a `Value` of value.proto. A length beyond its enclosing field is cut to that field. */
export function measureProtobuf(bytes: Uint8Array, meter: Meter): void {
  new Scanner(bytes, meter).value(bytes.length)
}

class Scanner {
  readonly #bytes: Uint8Array
  readonly #meter: Meter
  #at = 0

  constructor(bytes: Uint8Array, meter: Meter) {
    this.#bytes = bytes
    this.#meter = meter
  }

  value(end: number): void {
    const tag = this.#bytes[this.#at++]
    switch (tag) {
      case tags.TEXT:
        this.#meter.text(end - this.#at - 1)
        break
      case tags.NUMBER:
        this.#meter.add(Cost.number)
        break
      case tags.BIGINT:
      case tags.BYTES:
      case tags.DATE:
        this.#meter.add(Cost.instance)
        break
      case tags.LIST:
      case tags.INTEGERS:
      case tags.NUMBERS:
        this.#container(tag, end, Cost.list)
        break
      case tags.OBJECT:
        this.#container(tag, end, Cost.object)
        break
      case tags.MAP:
      case tags.SET:
        this.#container(tag, end, Cost.instance)
        break
      default:
        this.#meter.add(Cost.slot)
    }
    this.#at = end
  }

  #container(kind: number, outer: number, cost: number): void {
    this.#meter.open(cost)
    for (const end = this.#end(outer); this.#at < end; ) {
      const tag = this.#bytes[this.#at++]
      const to = this.#end(end)
      if (kind === tags.INTEGERS) this.#integers(to)
      else if (kind === tags.NUMBERS) this.#meter.add(Cost.number * Math.ceil(Math.max(0, to - this.#at) / 8))
      else if (kind === tags.OBJECT && tag === tags.FIRST) this.#meter.key(this.#bytes, Math.min(this.#at, to), to)
      else this.value(to)
      this.#at = to
    }
    this.#meter.close()
  }

  #integers(end: number): void {
    let count = 0
    for (let at = this.#at; at < end; at++) if (this.#bytes[at]! < 0x80) count++
    this.#meter.add(count * Cost.slot)
  }

  /** Reads a length prefix as the decoder does, and returns the end offset of its field. */
  #end(outer: number): number {
    let length = 0
    for (let shift = 0, byte = 0x80; shift < 35 && byte >= 0x80; shift += 7) {
      byte = this.#bytes[this.#at++] ?? 0
      length |= (byte & 0x7f) << shift
    }
    return Math.min(this.#at + (length >>> 0), outer)
  }
}
