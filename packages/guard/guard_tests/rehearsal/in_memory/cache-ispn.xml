<!-- Keycloak's default cache configuration, with a fixed list of peers instead of multicast. -->
<infinispan xmlns="urn:infinispan:config:16.0">
  <jgroups>
    <stack name="static" extends="tcp">
      <TCPPING initial_hosts="${env.PEERS}" port_range="0"
               stack.combine="REPLACE" stack.position="MPING"/>
    </stack>
  </jgroups>
  <cache-container name="keycloak">
    <transport stack="static" lock-timeout="60000"/>
  </cache-container>
</infinispan>
