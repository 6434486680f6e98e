/** Connects mailboxes to the node's counters, events, spill folders and forwarder. */

import { OVERFLOW_RULES } from '../../base/core/flow/overflow.ts'
import type { DeliveryEvent } from '../../delivery/events.ts'
import { type LossComponents, lost } from '../../delivery/sender/dead-letters/losses.ts'
import type { Forwarder } from '../../delivery/sender/forwarder.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { noDataDirError } from '../../storage/errors.ts'
import type { SpillFolders } from '../../storage/spill/spill-folders.ts'
import type { AgentEvent } from '../events.ts'
import type { MailboxHost } from '../mailbox/mailbox.ts'

export interface MailboxComponents extends LossComponents {
  emit: (event: AgentEvent | DeliveryEvent) => void
  /** Returns undefined without a `dataDir`. */
  spills: () => SpillFolders | undefined
  forwarder: Forwarder
}

export function mailboxHost(components: MailboxComponents, agent: string, instance: string): MailboxHost {
  const { counters, coalescer, spills, forwarder, emit } = components
  return {
    slow: (queued) => emit({ kind: 'slow-consumer', agent, queued }),
    dropped: (inbound, error) => lost(components, agent, inbound, error),
    overflowed: (strategy, reason, { peer }) => {
      counters[OVERFLOW_RULES[strategy].counter]++
      coalescer.note(`overflow ${strategy} ${reason} ${peer} ${agent}`, 0, (count) =>
        emit({ kind: 'overflow', agent, strategy, count, reason, peer })
      )
    },
    redirect: (inbound, to) => forwarder.redirect(inbound, instance, to),
    openSpill: (type, host) => {
      const folders = spills()
      if (folders === undefined) throw noDataDirError()
      return folders.open<Inbound>(['agent', agent, type ?? ''], host)
    },
    closeSpill: (queue) => spills()?.close(queue),
    reclaimed: (messages) => {
      counters.reclaimed += messages
      emit({ kind: 'reclaimed', agent, messages })
    }
  }
}
