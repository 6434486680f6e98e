/** The control socket server, through which CLI commands reach a running node. */

import { createServer, type Socket } from 'node:net'
import { DecodeBudget, defaultDecodedBytes } from '../../base/decode-budget.ts'
import { claim } from './claim.ts'
import { ControlConnection } from './control-connection.ts'
import { controlPath } from './path.ts'
import type { Operations } from './types.ts'

export interface ControlServer extends AsyncDisposable {
  readonly path: string
  /** Cancels calls in flight and removes the socket. */
  close(): Promise<void>
}

/**
 * Listens on `<dataDir>/control.sock` for this user only. If `operations` is a function, the first call runs it, and
 * calls wait for its result. Neither the socket nor its connections keep the process alive. Rejects with `ERR_CONFIG`
 * if another node runs on the folder. `decodedBytes` is the node's `limits.decodedBytes`.
 *
 * @example
 * await using control = await serveControl('./data', { peers: () => node.peers() })
 */
export async function serveControl(
  dataDir: string,
  operations: Operations | (() => Promise<Operations>),
  decodedBytes: number = defaultDecodedBytes()
): Promise<ControlServer> {
  const path = controlPath(dataDir)
  const sockets = new Set<Socket>()
  const budget = new DecodeBudget(decodedBytes)
  let loading: Promise<Operations> | undefined
  const load = async (): Promise<Operations> =>
    typeof operations === 'function' ? (loading ??= operations()) : operations
  const server = createServer((socket) => {
    sockets.add(socket.unref())
    socket.once('close', () => sockets.delete(socket))
    new ControlConnection(socket, load, budget).start()
  })
  await claim(server, path)
  server.unref()
  const close = async () => {
    const closed = new Promise<void>((resolve) => server.close(() => resolve()))
    for (const socket of sockets) socket.destroy()
    await closed
  }
  return { path, close, [Symbol.asyncDispose]: close }
}
