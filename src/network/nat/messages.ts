/** Wire messages of DCUtR and AutoNAT v2. */

import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { decodeFields, encodeFields, type Field } from './protobuf.ts'

/** https://github.com/libp2p/specs/blob/master/relay/DCUtR.md */
export const DCUTR = '/libp2p/dcutr'
/** https://github.com/libp2p/specs/blob/master/autonat/autonat-v2.md */
export const DIAL_REQUEST = '/libp2p/autonat/2/dial-request'
export const DIAL_BACK = '/libp2p/autonat/2/dial-back'

/** The message size limit in the DCUtR specification. */
const MAX_MESSAGE_BYTES = 4_096
/** Addresses accepted per message. Each may cost a dial. */
export const MAX_ADDRESSES = 8

export const Punch = { connect: 100, sync: 300 } as const

export interface PunchMessage {
  readonly type: number
  readonly addresses: Multiaddr[]
}

export const Response = { internalError: 0, rejected: 100, refused: 101, ok: 200 } as const
export const Dialled = { unused: 0, failed: 100, noDialBack: 101, ok: 200 } as const

export interface DialResponse {
  readonly status: number
  /** Index of the dialled address in the request. */
  readonly index: number
  readonly dialled: number
}

/** A stream of length-prefixed messages with a size limit and a deadline. */
export class NatStream {
  readonly #stream: Stream
  readonly #messages: ReturnType<typeof lpStream>
  readonly #signal: AbortSignal

  constructor(stream: Stream, signal: AbortSignal) {
    this.#stream = stream
    this.#messages = lpStream(stream, { maxDataLength: MAX_MESSAGE_BYTES })
    this.#signal = signal
  }

  async write(fields: readonly Field[]): Promise<void> {
    await this.#messages.write(encodeFields(fields), { signal: this.#signal })
  }

  async read(): Promise<Field[]> {
    return decodeFields((await this.#messages.read({ signal: this.#signal })).subarray())
  }

  /** Closes gracefully, flushing pending writes. */
  async close(): Promise<void> {
    await this.#stream.close({ signal: this.#signal }).catch((error: Error) => this.#stream.abort(error))
  }

  abort(error: unknown): void {
    this.#stream.abort(error as Error)
  }
}

export const punchFields = (type: number, addresses: readonly Multiaddr[] = []): Field[] => [
  [1, type],
  ...addresses.map((address): Field => [2, address.bytes])
]

export function readPunch(fields: readonly Field[]): PunchMessage {
  return { type: numberOf(fields, 1), addresses: addressesOf(fields, 2) }
}

export const requestFields = (addresses: readonly Multiaddr[], nonce: bigint): Field[] => [
  [1, encodeFields([...addresses.map((address): Field => [1, address.bytes]), [2, nonce]])]
]

/** Undefined if the message is not a dial request. */
export function readRequest(fields: readonly Field[]): { addresses: Multiaddr[]; nonce: bigint } | undefined {
  const request = inner(fields, 1)
  return request && { addresses: addressesOf(request, 1), nonce: nonceOf(request, 2) }
}

export const responseFields = ({ status, index, dialled }: DialResponse): Field[] => [
  [
    2,
    encodeFields([
      [1, status],
      [2, index],
      [3, dialled]
    ])
  ]
]

/** Undefined if the message is not a dial response, such as a server's request for dial data. */
export function readResponse(fields: readonly Field[]): DialResponse | undefined {
  const response = inner(fields, 2)
  return response && { status: numberOf(response, 1), index: numberOf(response, 2), dialled: numberOf(response, 3) }
}

export function nonceOf(fields: readonly Field[], wanted: number): bigint {
  const value = fields.find(([number]) => number === wanted)?.[1]
  return typeof value === 'bigint' ? value : 0n
}

/** Missing fields default to 0, as in proto3. */
function numberOf(fields: readonly Field[], wanted: number): number {
  const value = fields.find(([number]) => number === wanted)?.[1]
  return typeof value === 'number' ? value : 0
}

function inner(fields: readonly Field[], wanted: number): Field[] | undefined {
  const value = fields.find(([number]) => number === wanted)?.[1]
  return value instanceof Uint8Array ? decodeFields(value) : undefined
}

/** Skips invalid addresses, as both protocols require. */
function addressesOf(fields: readonly Field[], wanted: number): Multiaddr[] {
  const found: Multiaddr[] = []
  for (const [number, value] of fields) {
    if (number !== wanted || !(value instanceof Uint8Array) || found.length === MAX_ADDRESSES) continue
    try {
      found.push(multiaddr(value))
    } catch {}
  }
  return found
}
