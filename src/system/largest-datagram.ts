import { readFileSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { networkInterfaces } from 'node:os'

const ETHERNET = 1_500

/**
 * The largest UDP payload that can be sent from `address` without IP fragmentation. A wildcard address uses the
 * smallest MTU of all interfaces. Outside Linux the Ethernet MTU is assumed.
 */
export function largestDatagram(address: string): number {
  const any = address === '0.0.0.0' || address === '::'
  const names = Object.entries(networkInterfaces())
    .filter(([, own = []]) => any || own.some((one) => one.address === address))
    .map(([name]) => name)
  return Math.min(ETHERNET, ...names.map(mtuOf)) - (isIPv6(address) ? 48 : 28)
}

function mtuOf(name: string): number {
  try {
    return Number(readFileSync(`/sys/class/net/${name}/mtu`, 'latin1'))
  } catch {
    return ETHERNET
  }
}
