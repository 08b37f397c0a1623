// Types for the JSDoc comments of the dashboard's scripts. tests/tidy/lint.py checks them; the node does not serve this file.
// Replies of the node list only the fields that the dashboard reads.

// ---- GET /status ----

export interface DiskSpace { disk_free: number; disk_total: number; disk_full: boolean }

export interface Load extends DiskSpace {
  commands_per_second: number; p50_us: number; p99_us: number; store_bytes: number; memory_bytes?: number;
}

export interface ReportedMember {
  name: string; version: string; zone: string; weight?: number;
  peer: string; resp: string; http: string; tls_resp?: string; tls_http?: string;
  state: string; state_seconds: number | null; reachable: boolean; leaving?: boolean; repair_in_seconds: number | null;
  leads: number; copies: { whole: number; missing: number }; load?: Load;
}

export interface Member extends ReportedMember { index: number; up: boolean }

export interface Replica { name: string; role: 'voter' | 'learner'; match: number; local: boolean; faulty?: boolean }

export interface KeyRange {
  id: number; leader: string | null; term: number; committed: number; replicas: Replica[]; bytes?: number; catching_up?: number;
  used?: boolean;
}

interface Progress { bytes_done: number; bytes_left: number; paused: boolean }
export interface Move extends Progress { range: number; from: string | null; to: string; rate: number; repair: boolean }
export interface Regrouping extends Progress { bucket: string; state: string; reason?: string }

export interface Bucket {
  name: string; mode: string; layout?: string; together?: boolean; range?: number; replicas: number; hints?: number;
  keys: number; reads_per_second: number; writes_per_second: number; errors_per_second: number;
}

export interface Status {
  node: string; cluster_id: string; version: string; uptime_seconds: number; io: string; log_io: string;
  verdict: { state: string; why: string; advice: string | null; notes: string[] };
  members: ReportedMember[]; ranges: KeyRange[]; meta: KeyRange; buckets: Bucket[]; moves: Move[]; regroupings?: Regrouping[];
  moves_total: { copies: number; bytes_left: number; rate: number; eta_seconds: number | null };
  move_settings: { paused: boolean; default: boolean; limit: number };
  keys: number; cluster_keys: number | null; last_backup_ms: number | null; log_sync_p99_us: number;
  connections: { resp: number; http: number };
  wal: { last: number; durable: number; bytes: number; full: boolean };
  checkpoint: { lag: number; completed: number; last_seconds: number; running: boolean };
  memory: { memtable: number; sealed: number; rss: number; limit: number };
  store: { file_bytes: number };
  disk: { free: number; total: number; full: boolean };
  health: { damaged: number };
}

// ---- GET /history and /activity ----

export interface Sample {
  at_ms: number; state: string; commands_per_second: number | null; p99_us: number | null; move_bytes_per_second: number;
  members: Record<string, Pick<Load, 'disk_free' | 'memory_bytes'>>;
}

export interface LogEvent { at_ms: number; level: string; text: string }
export interface Hour { now_ms: number; step_seconds: number; samples: Sample[]; events: LogEvent[] }

export interface Activity {
  node: string; slow_threshold_us: number | null; commands: { name: string; max_us: number }[];
  slow: { at_ms: number; duration_us: number; command: string; name: string; address: string }[] | null;
}

// ---- keys, values and jobs ----

export type JsonBytes = string | number | { base64: string };
export type Cell = JsonBytes | JsonBytes[][]; // a stream's message is a list of pairs
export interface Entry { key?: string; key_base64?: string; type?: string; value_base64?: string; ttl_ms: number | null }
export interface KeyPage { entries: Entry[]; cursor: string | null }
export type Job = [id: string, name: string, state: string];

// How the key browser reads one type of collection. Each type has replies of its own shape.
export interface Collection {
  columns: string[]; unit: string; size: string; first: JsonBytes[]; rows(reply: any[]): Cell[][]; ofFirst?(reply: JsonBytes[][]): Cell[][];
}

// ---- GET /directory/BUCKET/KEY ----

export interface Vertex { group: number; machine: string | null; role: string; link: number; answered: boolean; waiting: number }
export interface Hop { at_ms: number; by: number; from: number; to: number }

export interface Directory {
  protocol: string; policy: string; tree: string; state: string; epoch: number; ttl_ms: number; owner: string | null;
  queue: (string | null)[]; missing: (string | null)[]; repairs: number; repairing: boolean; vertices: Vertex[];
  history: { requests: Hop[]; owners: { at_ms: number; group: number; epoch: number }[]; moves: Omit<Hop, 'by'>[] };
}

export interface Step { kind: string; at: number; to: number; from?: number; by?: number; epoch?: number; way?: Step[] }
export interface QueuedVertex extends Vertex { places: number[] }
export interface Picture { owner: number | null; way: Step[]; vertices: QueuedVertex[] }

export interface ScenarioCommand { name: 'new' | 'get' | 'release' | 'wait' | 'sleep' | 'kill'; line: string; key?: string; node?: string; ms: number }
export interface ScenarioPage { bucket: string; say(text: string): void; look(key: string): void; member(name: string): Member | undefined; node(): string }

// ---- the page ----

export type Child = Node | string | null | undefined | Child[];
export type Attributes = Record<string, string | number | boolean | null | undefined>;
export interface Axis { gap: number; share(at_ms: number): number }
export interface Point { x: number; y: number }
export interface VertexShapes { node: SVGElement; link?: SVGElement; shaft: SVGElement; head: SVGElement; turn: number }
export interface RangeLink { node: SVGElement; bar: SVGElement; drawn: string | null; range?: KeyRange; height?: number | null; marked?: boolean }

// The type of the element of index.html that has this id.
export type ElementOf<Id> =
  Id extends 'key-prefix' | `own-${'key' | 'step' | 'hold' | 'wait' | 'trace'}` ? HTMLInputElement :
  Id extends 'key-back' | 'key-next' | `own-${'back' | 'forward' | 'now' | 'ask' | 'release'}` ? HTMLButtonElement :
  Id extends 'key-bucket' | 'own-bucket' ? HTMLSelectElement :
  Id extends 'own-lines' ? HTMLTextAreaElement :
  Id extends 'ring' | 'tree' ? SVGSVGElement : HTMLElement;
