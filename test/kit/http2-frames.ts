/** A raw HTTP/2 client that can send arbitrary frames. */

import { once } from 'node:events'
import { connect, type TLSSocket } from 'node:tls'

/** Kinds of frames and their flags (RFC 9113 §6). */
export const Kind = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, continuation: 9 } as const
export const Flag = { endStream: 1, endHeaders: 4 } as const

const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'

export class Frames implements Disposable {
  readonly socket: TLSSocket

  private constructor(socket: TLSSocket) {
    this.socket = socket
    socket.resume().on('error', () => {})
  }

  static async to(url: string, ca: string): Promise<Frames> {
    const { hostname, port } = new URL(url)
    const socket = connect({ host: hostname, port: Number(port), ca, ALPNProtocols: ['h2'] })
    await once(socket, 'secureConnect')
    const frames = new Frames(socket)
    socket.write(PREFACE)
    frames.say(Kind.settings, 0, 0)
    return frames
  }

  get over(): boolean {
    return this.socket.destroyed || this.socket.readableEnded
  }

  say(kind: number, flags: number, stream: number, payload: Uint8Array = new Uint8Array()): void {
    const head = Buffer.alloc(9)
    head.writeUIntBE(payload.length, 0, 3)
    head[3] = kind
    head[4] = flags
    head.writeUInt32BE(stream, 5)
    if (!this.over) this.socket.write(Buffer.concat([head, payload]))
  }

  [Symbol.dispose](): void {
    this.socket.destroy()
  }
}

/** HPACK literal headers without indexing (RFC 7541 §6.2.2). */
export function literal(headers: Record<string, string>): Buffer {
  const text = (value: string): Buffer => Buffer.concat([integer(value.length), Buffer.from(value)])
  return Buffer.concat(Object.entries(headers).flatMap(([name, value]) => [Buffer.of(0), text(name), text(value)]))
}

/** One indexed header followed by many one-byte references to it (RFC 7541 §6.1). */
export function repeated(name: string, value: string, times: number): Buffer {
  const first = literal({ [name]: value })
  first[0] = 0x40
  return Buffer.concat([first, Buffer.alloc(times, 0x80 | 62)])
}

/** Encodes an integer with a 7-bit prefix (RFC 7541 §5.1). */
function integer(value: number): Buffer {
  if (value < 127) return Buffer.of(value)
  const bytes = [127]
  for (let rest = value - 127; ; rest >>>= 7) {
    if (rest < 128) return Buffer.from([...bytes, rest])
    bytes.push((rest & 127) | 128)
  }
}
