/** Intercepts a transport's raw connections before libp2p upgrades them. */

import type { MultiaddrConnection, Transport, Upgrader } from '@libp2p/interface'

/** The options that a transport passes to the upgrader. */
export type UpgradeInit = Record<string, unknown>

type Observer = (connection: MultiaddrConnection, init: UpgradeInit) => void

/** Calls `see` before anything is sent. Wrapping the upgrader is the only access that libp2p offers at that point. */
export function beforeUpgrades(transport: Transport, see: Observer): Transport {
  const dial = transport.dial.bind(transport)
  const createListener = transport.createListener.bind(transport)
  transport.dial = (address, options) => dial(address, { ...options, upgrader: watchUpgrades(options.upgrader, see) })
  transport.createListener = (options) => createListener({ ...options, upgrader: watchUpgrades(options.upgrader, see) })
  return transport
}

export function watchUpgrades(upgrader: Upgrader, see: Observer): Upgrader {
  return new Proxy(upgrader, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name, target)
      if (typeof member !== 'function') return member
      const method = member.bind(target)
      if (name !== 'upgradeInbound' && name !== 'upgradeOutbound') return method
      return async (connection: MultiaddrConnection, init: UpgradeInit) => {
        see(connection, init)
        return method(connection, init)
      }
    }
  })
}
