package lockstep

import "testing"

func TestAllStepsRunOnACluster(t *testing.T) {
	c := New(Config{Nodes: 3, Workers: 2, Pages: 100})
	for _, step := range Steps {
		cost, err := c.Run(t.Context(), step)
		if err != nil || cost.LinkBytes == 0 {
			t.Fatalf("step %s cost %+v (error %v), want some bytes on the links", step, cost, err)
		}
	}
}

func TestBusiestLoopLimitsTheCapacity(t *testing.T) {
	measured := func(nodes, workers int, cpu, clusterLoop float64) Measurement {
		costs := map[Step]Cost{LoadPages: {CPU: cpu, ClusterLoop: clusterLoop}}
		return Measurement{Config{Nodes: nodes, Workers: workers}, costs}
	}
	single := measured(1, 1, 135, 135) // 310 µs with the allowance

	for want, cluster := range map[float64]Measurement{
		3: measured(6, 1, 445, 70), // twice the work on six CPUs
		8: measured(1, 8, 135, 20),
		5: measured(3, 8, 135, 62), // the cluster loop
	} {
		if got := Capacity(cluster, single, LoadPages); got < want-0.01 || got > want+0.01 {
			t.Errorf("%+v: capacity %.2f, want %.2f", cluster, got, want)
		}
	}
}
