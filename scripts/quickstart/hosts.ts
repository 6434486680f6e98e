/** The demo's hosts, with their locations and agents. */

export interface HostPlan {
  name: string
  region: string
  zone: string
  agents: readonly ('parser' | 'enricher' | 'aggregator' | 'atlas' | 'archive' | 'desk')[]
}

/** The first is the bootstrap host. The others know only its address. */
export const hosts: readonly HostPlan[] = [
  { name: 'gateway', region: 'west', zone: 'west-a', agents: ['desk'] },
  { name: 'seattle', region: 'west', zone: 'west-a', agents: ['parser', 'atlas'] },
  { name: 'portland', region: 'west', zone: 'west-b', agents: ['enricher'] },
  { name: 'boston', region: 'east', zone: 'east-a', agents: ['aggregator', 'atlas'] },
  { name: 'newark', region: 'east', zone: 'east-a', agents: ['parser', 'enricher', 'archive'] }
]

/** The host that is killed halfway. Its enricher is nearest to the desk; the one in the east takes over. */
export const VICTIM = 'portland'
