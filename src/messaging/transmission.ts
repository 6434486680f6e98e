/** Tells a caller whose timeout has passed how far its data had come. */

import type { StreamLink } from '../links/link.ts'
import type { Transfer } from '../links/progress.ts'

/** A message or request that was queued on a link. */
export interface Transmission {
  readonly link: StreamLink
  readonly transfer: Transfer
  readonly bytes: number
}

/** A sentence and the details for a timeout error. */
export interface TransferReport {
  readonly text: string
  readonly details?: Readonly<Record<string, number>>
}

/** Returns undefined if the peer has all the bytes. */
export function reportOn({ link, transfer, bytes }: Transmission): TransferReport | undefined {
  const left = link.progress.undelivered(transfer)
  if (left === 0) return undefined
  const sentBytes = Math.max(0, bytes - left)
  const ahead = left > bytes ? `, and ${left - bytes} other bytes were ahead of it` : ''
  return {
    text: `The receiver had confirmed ${sentBytes} of its ${bytes} bytes${ahead}.`,
    details: { sentBytes, totalBytes: bytes }
  }
}
