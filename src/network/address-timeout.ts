import type { Transport, Upgrader } from '@libp2p/interface'
import { withMember } from './with-member.ts'

/** A relay has accepted the stream. Its own exchange with the destination takes further round trips on another path. */
const RELAY_ANSWERED = 'circuit-relay:write-connect-message'

/**
 * Aborts a dial if its address does not answer within `silence` ms, so that the next address is tried. Once connected,
 * the handshake gets the full dial timeout, because restarting it would add load to busy machines.
 */
export function withAddressTimeout(silence: number) {
  return <Create extends (components: never) => Transport>(create: Create) =>
    (components: Parameters<Create>[0]) => {
      const transport = create(components)
      const dial = transport.dial.bind(transport)
      transport.dial = async (address, options) => {
        const silent = new AbortController()
        let isWaiting = true
        const giveUp = (): void => {
          if (isWaiting) silent.abort(new Error(`no answer from ${address}`))
        }
        // After a stall, timers fire before sockets are polled, so the answer may be waiting.
        const timer = setTimeout(() => setImmediate(giveUp), silence)
        const upgradeOutbound: Upgrader['upgradeOutbound'] = (connection, init) => {
          isWaiting = false
          return options.upgrader.upgradeOutbound(connection, init)
        }
        const upgrader = withMember(options.upgrader, 'upgradeOutbound', upgradeOutbound)
        const onProgress: typeof options.onProgress = (event) => {
          if (event.type === RELAY_ANSWERED) isWaiting = false
          options.onProgress?.(event)
        }
        const signal = AbortSignal.any([options.signal, silent.signal])
        try {
          return await dial(address, { ...options, upgrader, onProgress, signal })
        } finally {
          isWaiting = false
          clearTimeout(timer)
        }
      }
      return transport
    }
}
