/** Builds the link table from the node's options and components. */

import { type Limits, maxFrameOf } from '../base/limits.ts'
import type { Gatekeeper } from '../base/ports.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { type LinkEvent, LinkTable } from './link-table.ts'

export const COMPRESSIONS = ['zstd', 'brotli', 'gzip'] as const

type LinkTableInit = ConstructorParameters<typeof LinkTable>[0]

interface Config extends Pick<LinkTableInit, 'formats'> {
  compression: boolean
  limits: Limits
}

interface Components extends FeatureContext<LinkEvent> {
  gate: Gatekeeper | undefined
  secureChannels: NonNullable<LinkTableInit['secureChannels']>
  storeId: () => string
  /** Called when a peer sends data, which shows that it is alive. */
  onHeard: (peer: string) => void
}

/** Creates the node's link table. A refused link counts as misconduct of its peer. */
export function createLinks({ limits, formats, compression }: Config, components: Components): LinkTable {
  const { host, clock, rng, counters, emit, gate, secureChannels, storeId, onHeard } = components
  return new LinkTable({
    host,
    clock,
    rng,
    formats,
    compressions: compression ? COMPRESSIONS : [],
    limits: {
      queueBytes: limits.linkQueueBytes,
      window: { frames: limits.creditMessages, bytes: limits.creditBytes },
      adaptiveCredit: limits.adaptiveCredit,
      windowBudgetBytes: limits.windowBudgetBytes,
      batch: { bytes: limits.batchBytes, frames: limits.batchMessages, wait: limits.batchWait },
      maxFrame: maxFrameOf(limits),
      streamsPerPeer: limits.streamsPerPeer,
      handshakeTimeout: limits.handshakeTimeout,
      readTimeout: limits.readTimeout,
      idleTimeout: limits.idleTimeout,
      failureTimeout: limits.failureTimeout,
      resumeTimeout: limits.resumeTimeout
    },
    secureChannels,
    storeId,
    onHeard,
    onEvent: (event) => {
      if (event.kind === 'refused') {
        counters.streamsRefused++
        gate?.misconduct(event.peer)
      }
      emit(event)
    }
  })
}
