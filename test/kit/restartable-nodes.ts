import { join } from 'node:path'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { temporaryFolder } from './folder.ts'

/** Nodes with data folders that tests can restart. They are stopped and their data is deleted after each test. */
export interface RestartableNodes {
  dataDir(name: string): string
  /** Starts or restarts the named node and joins it to the others. */
  life(name: string, others?: readonly Node[], options?: NodeOptions): Promise<Node>
  /** Manages a node that the test created. */
  settle(node: Node, others: readonly Node[]): Promise<Node>
  /** Stops a node without draining. Unlike in a crash, pending writes complete. */
  end(node: Node): Promise<void>
}

/** Call it inside a `describe` block. */
export function restartableNodes(): RestartableNodes {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  const living = new Set<Node>()

  beforeEach(async () => {
    folder = await temporaryFolder()
  })
  afterEach(async () => {
    await Promise.all([...living].map((node) => node.stop({ drain: false })))
    living.clear()
    await folder[Symbol.asyncDispose]()
  })

  const dataDir = (name: string): string => join(folder.path, name)

  async function settle(node: Node, others: readonly Node[]): Promise<Node> {
    living.add(node)
    if (others.length > 0) await node.ready({ peers: others.length, timeout: 60_000 })
    return node
  }

  async function life(name: string, others: readonly Node[] = [], options: NodeOptions = {}): Promise<Node> {
    const bootstrap = others.flatMap((node) => node.multiaddrs)
    return settle(await createNode({ name, dataDir: dataDir(name), bootstrap, ...options }), others)
  }

  async function end(node: Node): Promise<void> {
    living.delete(node)
    await node.stop({ drain: false })
  }

  return { dataDir, life, settle, end }
}
