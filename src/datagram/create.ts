/** Builds the UDP datagram transport from the node's options and components. */

import type { Endpoint } from '../../protocols/datagram/messages.ts'
import type { DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import type { MeshError } from '../../protocols/errors.ts'
import type { Datagrams, Gatekeeper } from '../base/ports.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { Serve } from '../messaging/calls/served-call.ts'
import type { MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import type { Deliver } from '../messaging/point-to-point/inbound.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { DatagramDriver } from './driver.ts'

interface Config {
  transports: { datagram?: { listen: Endpoint } | undefined }
}

interface Components extends FeatureContext {
  udp: Datagrams | undefined
  gate: Gatekeeper | undefined
  links: LinkTable
  membership: MembershipDriver
  order: CausalDriver
  decoding: DecodeLimit
  messageBuilder: MessageBuilder
  registry: { deliver: Deliver; serve: Serve }
  /** A message was dropped because causal order had already skipped it. */
  droppedLate: (peer: string) => void
  orphaned: (reason: MeshError) => void
}

/** Creates the datagram transport. Returns undefined if it is not configured or the platform has no UDP. */
export function createDatagrams({ transports }: Config, components: Components): DatagramDriver | undefined {
  const { counters, udp, registry, droppedLate } = components
  if (transports.datagram === undefined || udp === undefined) return undefined
  const late = (peer: string, dropped: boolean): void => {
    counters.datagramsLate++
    if (dropped) droppedLate(peer)
  }
  return new DatagramDriver({
    ...components,
    limit: components.decoding,
    datagrams: udp,
    listen: transports.datagram.listen,
    serve: registry.serve,
    arrivals: { deliver: registry.deliver, late },
    lost: () => void counters.datagramsLost++,
    refused: () => void counters.datagramsRefused++
  })
}
