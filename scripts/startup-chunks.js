// Divides the modules that every node loads into chunks of similar size. The parser's peak memory grows with the largest
// file, and the process keeps that memory. Each further file costs time to resolve and link.
import { resolve } from 'node:path'

/** In characters of source, with its comments. */
const CHUNK_LENGTH = 450_000
/** The modules of each root start a new chunk, so that the CLI loads none that only a node needs. */
const ROOTS = ['src/system/assert-node-version.ts', 'src/cli/run.ts', 'src/index.ts']

let chunks

/** @returns {string | undefined} The name of the module's chunk, if every node loads the module. */
export function startupChunkOf(id, context) {
  chunks ??= divide((id) => context.getModuleInfo(id))
  return chunks.get(id)
}

/** Cuts the modules' order of evaluation into slices. A chunk therefore imports only earlier ones. */
function divide(infoOf) {
  const reached = ROOTS.map((root) => inOrder(resolve(root), infoOf))
  const result = new Map()
  let count = 0
  for (const modules of reached) {
    let length = Infinity
    for (const [id, isInCycle] of modules) {
      if (result.has(id) || !reached.at(-1).has(id)) continue
      if (length > CHUNK_LENGTH) [count, length] = [count + 1, 0]
      result.set(id, `startup-${count}`)
      if (!isInCycle) length += infoOf(id).code?.length ?? 0
    }
  }
  // Outside the slices, an entry point keeps its version check as its first import.
  for (const root of ROOTS) result.delete(resolve(root))
  return result
}

/** Maps each module that `root` imports statically, dependencies first, to whether it imports a later one. */
function inOrder(root, infoOf) {
  const seen = new Set()
  const awaited = new Set()
  const done = new Map()
  function visit(id) {
    if (seen.has(id)) return void (done.has(id) || awaited.add(id))
    seen.add(id)
    for (const imported of infoOf(id)?.importedIds ?? []) if (infoOf(imported)?.code != null) visit(imported)
    awaited.delete(id)
    done.set(id, awaited.size > 0)
  }
  visit(root)
  return done
}
