/** The commands of a gateway that runs in a `HostProcess`. */

import type { Node } from '../../src/index.ts'

export function url(node: Node): string {
  return node.endpoints[0]!
}

export function stop(node: Node, timeout: number): Promise<void> {
  return node.stop({ timeout })
}
