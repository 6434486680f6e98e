import type { AttributeSet } from '../../protocols/envelope/attributes.ts'

/** What one datagram is about, until it is known to have arrived. */
export class PacketContents {
  readonly content: Uint8Array
  /** It is repeated until it has arrived, in the end over the stream. Else it is lost with its datagram. */
  readonly certain: boolean
  /** A set that its header spells out. */
  readonly defines: AttributeSet | undefined
  /** By which the receiver recognises a copy; undefined where it need not. */
  readonly mark: number | undefined
  /** The datagram that carried it last. */
  number = -1
  /** It has arrived, or nobody needs it any more. */
  settled = false

  constructor(content: Uint8Array, certain: boolean, defines?: AttributeSet, mark?: number) {
    this.content = content
    this.certain = certain
    this.defines = defines
    this.mark = mark
  }
}

/** What asks for an answer and says nothing. */
export const PROBE = new PacketContents(new Uint8Array(1), false)
/** The same, as large as a datagram may become: that it is lost says something of its size alone. */
export const SIZE_PROBE = new PacketContents(new Uint8Array(1), false)

/** Has to arrive: a kind, and what belongs to it. */
export function contentsOf(kind: number, body: Uint8Array): PacketContents {
  const content = Buffer.allocUnsafe(1 + body.length)
  content[0] = kind
  content.set(body, 1)
  return new PacketContents(content, true)
}
