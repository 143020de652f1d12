// The time that the checker and its plain processes take for real. All times are in milliseconds.

/** Programs write `last = 0` for "long ago", so the monotonic clock starts at one day. */
const UPTIME = 86_400_000;
/** Two readings differ by this much, so that a loop that waits for the clock comes to an end. */
const READING = 0.001;
/** A paced clock makes up for this much delay. Beyond that, a slow device gets a slow cluster. */
const LAG_MAX = 100;

/** The clock counts work and waits, and never measures them. So a slow device changes no verdict. */
export class Clock {
  #isPaced;
  #counted = 0;
  /** The browser's time at this clock's time 0. */
  #origin = performance.now();

  /** @param {boolean} isPaced Whether waits take real time, as a live cluster needs. */
  constructor(isPaced) {
    this.#isPaced = isPaced;
  }

  now() {
    return (this.#counted += READING);
  }

  /** @param {number} id As in C: 0 is the wall clock, and 1 is the monotonic clock. */
  read(id) {
    return this.now() + (id === 0 ? performance.timeOrigin : UPTIME);
  }

  /** @param {number} work */
  count(work) {
    this.#counted += work;
  }

  /** @param {number} time */
  async sleep(time) {
    this.count(time);
    if (!this.#isPaced) return;
    this.#origin = Math.max(this.#origin, performance.now() - this.#counted - LAG_MAX);
    const lead = this.#origin + this.#counted - performance.now();
    if (lead > 0) await new Promise((wake) => setTimeout(wake, Math.ceil(lead)));
  }
}
