import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'

/** The content of one datagram, kept until it is acknowledged. */
export class PacketContents {
  readonly content: Uint8Array
  /** Reliable content is retransmitted, and falls back to the stream. Other content is sent once. */
  readonly reliable: boolean
  /** The attribute set that its header defines, if any. */
  readonly defines: AttributeSet | undefined
  /** The call number used for deduplication, if any. */
  readonly mark: number | undefined
  /** Number of the last packet that carried it. */
  number = -1
  /** Acknowledged or no longer needed. */
  settled = false

  constructor(content: Uint8Array, reliable: boolean, defines?: AttributeSet, mark?: number) {
    this.content = content
    this.reliable = reliable
    this.defines = defines
    this.mark = mark
  }
}

/** Empty content that elicits an acknowledgement. */
export const PROBE = new PacketContents(new Uint8Array(1), false)
/** An MTU probe. Its loss does not count as congestion. */
export const SIZE_PROBE = new PacketContents(new Uint8Array(1), false)

/** Creates reliable content from a kind and a body. */
export function contentsOf(kind: number, body: Uint8Array): PacketContents {
  const content = Buffer.allocUnsafe(1 + body.length)
  content[0] = kind
  content.set(body, 1)
  return new PacketContents(content, true)
}
