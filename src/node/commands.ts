/** Serves the `phoenix` commands for a node that a program has created. */

import { serveControl } from '../system/control/server.ts'
import type { Operations } from '../system/control/types.ts'
import type { Node } from './node.ts'

/**
 * Opens the control socket in the node's data folder. The operations are loaded by the first command, so a program
 * that never receives one pays only for binding the socket. Commands wait until the node has started.
 */
export function serveCommands(dataDir: string, node: Node, decodedBytes?: number): Promise<AsyncDisposable> {
  const load = async (): Promise<Operations> => {
    const { operationsOf } = await import('../cli/operations/operations.ts')
    if (node.state === 'starting') await node.start()
    return operationsOf(node)
  }
  return serveControl(dataDir, load, decodedBytes)
}
