/** Reduces a remote task to the values that a mesh caller gets. */

import { type Artifact, Part, type StreamResponse, type Task } from '@a2a-js/sdk'
import { digestOf } from '../../../contracts/summaries.ts'
import { fromPart, fromParts, isText } from '../parts.ts'
import { joinText, partsAfter } from '../task-model.ts'

/** Yields each piece of a task's output once, although snapshots and replacements repeat it. */
export class ValueStream {
  /** The parts that the caller has, by artifact id. */
  readonly #seen = new Map<string, Part[]>()
  /** The digests of the artifacts that earlier calls have streamed. */
  readonly #earlier: readonly string[]

  constructor(earlier: readonly string[] = []) {
    this.#earlier = earlier
  }

  valuesOf({ payload }: StreamResponse): unknown[] {
    if (payload?.$case === 'artifactUpdate' && payload.value.artifact) {
      return this.#add(payload.value.artifact, payload.value.append).map(fromPart)
    }
    if (payload?.$case !== 'task') return []
    return payload.value.artifacts.flatMap((artifact) => {
      const isEarlier = !this.#seen.has(artifact.artifactId) && this.#earlier.includes(artifactDigest(artifact))
      const parts = this.#add(artifact, false)
      return isEarlier ? [] : parts.map(fromPart)
    })
  }

  /** A replacement that does not continue the streamed content is passed on whole. */
  #add({ artifactId, parts }: Artifact, append: boolean): Part[] {
    const seen = this.#seen.get(artifactId) ?? []
    const added = append ? parts : partsAfter(seen, parts)
    for (const part of added ?? []) seen.push(part)
    this.#seen.set(artifactId, added === undefined ? [...parts] : seen)
    return added ?? parts
  }
}

export function artifactDigest({ artifactId, parts }: Artifact): string {
  return digestOf(JSON.stringify([artifactId, joinText(parts).map((part) => Part.toJSON(part))]))
}

/** The parts of the final message, which is the result of a task without artifacts. */
export function finalParts({ artifacts, status }: Task): Part[] {
  return artifacts.some(({ parts }) => parts.length > 0) ? [] : (status?.message?.parts ?? [])
}

/** The whole result. The chunks of a text artifact are joined. */
export function resultOf(task: Task): unknown {
  const groups = [...task.artifacts.map(({ parts }) => parts), finalParts(task)]
  return fromParts(groups.flatMap((parts) => (parts.every(isText) ? joinText(parts) : parts)))
}
