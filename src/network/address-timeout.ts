import type { Transport, Upgrader } from '@libp2p/interface'
import { withMember } from './with-member.ts'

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
        const timer = setTimeout(() => silent.abort(new Error(`no answer from ${address}`)), silence)
        const upgradeOutbound: Upgrader['upgradeOutbound'] = (connection, init) => {
          clearTimeout(timer)
          return options.upgrader.upgradeOutbound(connection, init)
        }
        const upgrader = withMember(options.upgrader, 'upgradeOutbound', upgradeOutbound)
        try {
          return await dial(address, { ...options, upgrader, signal: AbortSignal.any([options.signal, silent.signal]) })
        } finally {
          clearTimeout(timer)
        }
      }
      return transport
    }
}
